//! Derives `Field` and `Record` (`onggi_metadata::field`), so that one declaration gives a type, its bytes and its sample.
//! Invariant: fields are written in the order of their declaration. `format_test` notices when that changes.

mod effects;
mod tag;

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote};
use syn::parse::ParseStream;
use syn::{Attribute, Data, DeriveInput, Error, Expr, Fields, Ident, LitInt, LitStr, Member, Result, Token, Type};

use crate::tag::{Encoding, Tag, Tags, for_first_fitting};

/// Implements `Field` for a struct or an enum.
///
/// Each variant of an enum has a `#[tag(NUMBER)]`, which is written first. `#[tag(of = FIELD)]` takes the number from
/// the enum in that field, so the numbers of both enums must differ. `#[field(by = TRAIT)]` encodes a field of a foreign
/// type by the `write_to` and `read_from` of another trait.
///
/// `#[tag(NUMBER, level = 3)]` states the format level that introduced the tag, for `Field::needed_level`. If one tag of
/// an enum states a level, all must. `level = 3 as NAME` also defines the constant `NAME` on the enum, for code that must
/// know the level before it has a value.
///
/// A variant that has gained fields keeps its older tags, oldest first, and a value is written with the first tag that
/// fits it. A tag with `omits(FIELD)` fits if the field has its default, and one with `omits(FIELD = VALUE)` if it has that
/// value. A tag with `unwraps(FIELD)` fits if the field is `Some`, and writes only the value inside.
#[proc_macro_derive(Field, attributes(tag, field))]
pub fn derive_field(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    expand(input, |input| match &input.data {
        Data::Struct(data) => struct_field(&input.ident, &data.fields),
        Data::Enum(data) => enum_field(&input.ident, data),
        Data::Union(_) => Err(Error::new_spanned(input, "a union has no encoding")),
    })
}

/// Implements `Record`, given `#[record("name")]`, or `#[record("name", version = 2)]` if the first release wrote a
/// version other than 1.
///
/// The record is written as its `Field`. If a struct has got fields since, it is no `Field`: these come last, each with
/// `#[since(level = 2)]`, and each level makes a version. Older records have their `Default`, or `absent = VALUE`.
#[proc_macro_derive(Record, attributes(record, since))]
pub fn derive_record(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    expand(input, record)
}

/// Gives an enum of commands the methods `effects` and, if any is checked against a quota, `quota_mut`.
///
/// Each variant has `#[effects(regions = …, quota = …)]` (`onggi_metadata::command::effects`). A value that holds for
/// all variants can be given on the enum instead.
#[proc_macro_derive(Effects, attributes(effects))]
pub fn derive_effects(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    syn::parse(input).and_then(|input| effects::derive(&input)).unwrap_or_else(Error::into_compile_error).into()
}

fn expand(
    input: proc_macro::TokenStream,
    derive: impl FnOnce(&DeriveInput) -> Result<TokenStream>,
) -> proc_macro::TokenStream {
    let code = syn::parse(input).and_then(|input| derive(&input)).unwrap_or_else(Error::into_compile_error);
    quote!(const _: () = {
        use ::onggi_metadata::field::{self as __field, Decoder, Encoder, Field as _};
        #code
    };)
    .into()
}

/// A field of a struct or variant.
struct Part {
    member: Member,
    /// The variable that holds it in generated code.
    variable: Ident,
    field_type: Type,
    codec_trait: Option<syn::Path>,
}

impl Part {
    fn all(fields: &Fields) -> Result<Vec<Self>> {
        let part = |(at, (member, field)): (usize, (Member, &syn::Field))| {
            let by = attribute(&field.attrs, "field")
                .map(|by| by.parse_args_with(|input: ParseStream<'_>| value(input, "by")));
            Ok(Self {
                member,
                variable: format_ident!("part_{at}"),
                field_type: field.ty.clone(),
                codec_trait: by.transpose()?,
            })
        };
        fields.members().zip(fields).enumerate().map(part).collect()
    }

    fn write(&self) -> TokenStream {
        let variable = &self.variable;
        match &self.codec_trait {
            Some(by) => quote!(#by::write_to(#variable, encoder);),
            None => quote!(__field::Field::write(#variable, encoder);),
        }
    }

    fn read(&self) -> TokenStream {
        let member = &self.member;
        match &self.codec_trait {
            Some(by) => quote!(#member: #by::read_from(decoder)?,),
            None => quote!(#member: __field::Field::read(decoder)?,),
        }
    }

    /// Returns a call that raises a level to the one that this field needs.
    fn raise_level(&self) -> Option<TokenStream> {
        let variable = &self.variable;
        self.codec_trait.is_none().then(|| quote!(.max(__field::Field::needed_level(#variable))))
    }

    /// Returns the code that visits this field's texts under the name `Holder.field`. A tuple field uses the name in
    /// `unnamed`.
    fn visit(&self, holder: &Ident, unnamed: &TokenStream) -> Option<TokenStream> {
        let name = match &self.member {
            Member::Named(name) => {
                let name = format!("{holder}.{name}");
                quote!(#name)
            }
            Member::Unnamed(_) => unnamed.clone(),
        };
        let variable = &self.variable;
        self.codec_trait.is_none().then(|| quote!(__field::Field::visit_texts(#variable, #name, visit);))
    }
}

fn pattern(parts: &[Part]) -> TokenStream {
    let members = parts.iter().map(|part| &part.member);
    let variables = parts.iter().map(|part| &part.variable);
    quote!({ #(#members: #variables),* })
}

/// Returns the name of a sample, and the code that makes values of `path`: enough that each sample of each field is used.
/// With a `tag`, only values that fit it are made, and the name lists only the fields that it writes.
fn samples(name: String, path: &TokenStream, parts: &[Part], tag: Option<&Tag>) -> (String, TokenStream) {
    let encoding = |part: &Part| tag.map_or(Encoding::Written, |tag| tag.encoding(part));
    let named = parts.iter().filter_map(|part| match (&part.member, encoding(part)) {
        (Member::Named(name), Encoding::Written | Encoding::Unwrapped) => Some(name.to_string()),
        _ => None,
    });
    let named: Vec<String> = named.collect();
    let name = if named.is_empty() { name } else { format!("{name} {{ {} }}", named.join(", ")) };
    let members = parts.iter().map(|part| &part.member);
    let values = parts.iter().map(|part| {
        let kind = &part.field_type;
        let all = quote!(<#kind as __field::Sample>::samples());
        match encoding(part) {
            Encoding::Written => all,
            Encoding::Unwrapped => quote!(#all.into_iter().filter(Option::is_some).collect::<Vec<_>>()),
            Encoding::Omitted(value) => quote!([#value]),
        }
    });
    let variables: Vec<&Ident> = parts.iter().map(|part| &part.variable).collect();
    // An older tag may fit some of the values as well, and then encodes them.
    let filter = tag.map(|Tag { number, .. }| quote!(.filter(|value| __field::Variants::tag(value) == #number)));
    let code = quote!({
        #(let #variables = #values;)*
        let count = 1_usize #(.max(#variables.len()))*;
        let values = (0..count).map(|_at| #path { #(#members: #variables[_at % #variables.len()].clone()),* });
        values #filter.collect::<Vec<_>>()
    });
    (name, code)
}

/// Implements `Sample`, and registers one line of the layout for each of `lines`.
fn sample_impl(name: &Ident, lines: Vec<(String, TokenStream)>, encode: &TokenStream) -> TokenStream {
    let (names, values): (Vec<String>, Vec<TokenStream>) = lines.into_iter().unzip();
    quote!(__field::in_own_tests! {
        impl __field::Sample for #name {
            fn samples() -> Vec<Self> {
                [#(#values),*].concat()
            }
        }
        #(inventory::submit!(__field::Layout { name: #names, check: || #encode(&#values) });)*
    })
}

fn struct_field(name: &Ident, fields: &Fields) -> Result<TokenStream> {
    let parts = Part::all(fields)?;
    let pattern = pattern(&parts);
    let writes = parts.iter().map(Part::write);
    let reads = parts.iter().map(Part::read);
    let raises = parts.iter().map(Part::raise_level);
    let visits = parts.iter().map(|part| part.visit(name, &quote!(holder)));
    let line = samples(name.to_string(), &quote!(#name), &parts, None);
    let samples = sample_impl(name, vec![line], &quote!(__field::Layout::describe_field));
    Ok(quote! {
        impl __field::Field for #name {
            fn write(&self, encoder: &mut Encoder) {
                let Self #pattern = self;
                #(#writes)*
            }

            fn read(decoder: &mut Decoder<'_>) -> __field::Result<Self> {
                Ok(Self { #(#reads)* })
            }

            #[allow(unused_variables)]
            fn needed_level(&self) -> __field::Level {
                let Self #pattern = self;
                __field::Level::FIRST #(#raises)*
            }

            #[allow(unused_variables)]
            fn visit_texts(&self, holder: &'static str, visit: &mut dyn FnMut(&'static str, usize)) {
                let Self #pattern = self;
                #(#visits)*
            }
        }
        #samples
    })
}

/// The code that the variants of an enum contribute. Most lists hold the arms of one `match`.
#[derive(Default)]
struct EnumCode {
    tags: Vec<TokenStream>,
    writes: Vec<TokenStream>,
    reads: Vec<TokenStream>,
    levels: Vec<TokenStream>,
    visits: Vec<TokenStream>,
    constants: Vec<TokenStream>,
    lines: Vec<(String, TokenStream)>,
    numbers: Vec<u8>,
    /// The lists of the numbers of other enums that this one uses.
    nested: Vec<TokenStream>,
    has_levels: bool,
    /// A variant with a tag that states no level.
    without_level: Option<Ident>,
}

impl EnumCode {
    fn add_own_tags(&mut self, name: &Ident, ident: &Ident, parts: &[Part], tags: &[Tag]) -> Result<()> {
        for tag in tags {
            let number = tag.number;
            if self.numbers.contains(&number) {
                return Err(Error::new_spanned(ident, "another variant has this number"));
            }
            self.numbers.push(number);
            match tag.level {
                Some(_) => self.has_levels = true,
                None => self.without_level = Some(ident.clone()),
            }
            if let (Some(level), Some(constant)) = (tag.level, &tag.constant) {
                let comment = format!("The format level that introduced tag {number} of `{ident}`.");
                self.constants
                    .push(quote!(#[doc = #comment] pub const #constant: __field::Level = __field::Level(#level);));
            }
            let read = tag.read(parts);
            self.reads.push(quote!(#number => Ok(Self::#ident { #read }),));
            self.lines.push(samples(format!("{name} {number} {ident}"), &quote!(#name::#ident), parts, Some(tag)));
        }
        let pattern = pattern(parts);
        let number = for_first_fitting(tags, parts, &|Tag { number, .. }| quote!(#number));
        self.tags.push(quote!(Self::#ident #pattern => #number));
        let write = for_first_fitting(tags, parts, &|tag| tag.write(parts));
        self.writes.push(quote!(Self::#ident #pattern => #write));
        let level = for_first_fitting(tags, parts, &|tag| {
            let level = tag.level.unwrap_or(1);
            let raises = parts.iter().map(Part::raise_level);
            quote!(__field::Level(#level) #(#raises)*)
        });
        self.levels.push(quote!(Self::#ident #pattern => #level));
        Ok(())
    }

    fn add_tags_of_field(&mut self, name: &Ident, ident: &Ident, parts: &[Part], field: &Ident) -> Result<()> {
        let at = tag::position(parts, field)?;
        let Part { variable, field_type, .. } = &parts[at];
        let pattern = pattern(parts);
        let (mut write, mut read): (Vec<_>, Vec<_>) = parts.iter().map(|part| (part.write(), part.read())).unzip();
        write[at] = quote!(__field::Variants::write_fields(#variable, encoder););
        read[at] = quote!(#field: __field::Variants::read_fields(tag, decoder)?,);
        let known = quote!(<#field_type as __field::Variants>::TAGS);
        let raises = parts.iter().map(Part::raise_level);
        self.tags.push(quote!(Self::#ident { #field, .. } => __field::Variants::tag(#field),));
        self.writes.push(quote!(Self::#ident #pattern => { #(#write)* }));
        self.reads.push(quote!(_ if #known.contains(&tag) => Ok(Self::#ident { #(#read)* }),));
        self.levels.push(quote!(Self::#ident #pattern => __field::Level::FIRST #(#raises)*,));
        self.lines.push(samples(format!("{name} as {field} {ident}"), &quote!(#name::#ident), parts, None));
        self.nested.push(known);
        Ok(())
    }
}

fn enum_field(name: &Ident, data: &syn::DataEnum) -> Result<TokenStream> {
    let mut code = EnumCode::default();
    for variant in &data.variants {
        let ident = &variant.ident;
        let parts = Part::all(&variant.fields)?;
        match Tags::parse(variant, &parts)? {
            Tags::Own(tags) => code.add_own_tags(name, ident, &parts, &tags)?,
            Tags::Of(field) => code.add_tags_of_field(name, ident, &parts, &field)?,
        }
        let pattern = pattern(&parts);
        let unnamed = format!("{name}.{ident}");
        let visit = parts.iter().map(|part| part.visit(ident, &quote!(#unnamed)));
        code.visits.push(quote!(Self::#ident #pattern => { #(#visit)* }));
    }
    if code.has_levels
        && let Some(ident) = code.without_level
    {
        return Err(Error::new_spanned(
            ident,
            "state the format level that introduces the tag: `#[tag(…, level = …)]`",
        ));
    }
    let EnumCode { tags, writes, reads, levels, visits, constants, lines, numbers, nested, .. } = code;
    let samples = sample_impl(name, lines, &quote!(__field::Layout::describe_field));
    let mut earlier_lists = vec![quote!(<#name as __field::Variants>::TAGS)];
    let mut assertions = Vec::new();
    for list in nested {
        assertions
            .push(quote!(#(assert!(__field::are_disjoint(#earlier_lists, #list), "two variants have one number");)*));
        earlier_lists.push(list);
    }
    Ok(quote! {
        #(#assertions)*

        impl #name {
            #(#constants)*
        }

        #[allow(unused_variables)]
        impl __field::Variants for #name {
            const TAGS: &'static [u8] = &[#(#numbers),*];

            fn tag(&self) -> u8 {
                match self { #(#tags)* }
            }

            fn write_fields(&self, encoder: &mut Encoder) {
                match self { #(#writes)* }
            }

            fn read_fields(tag: u8, decoder: &mut Decoder<'_>) -> __field::Result<Self> {
                match tag {
                    #(#reads)*
                    _ => Err(__field::unknown_variant(stringify!(#name), tag)),
                }
            }
        }

        impl __field::Field for #name {
            fn write(&self, encoder: &mut Encoder) {
                encoder.u8(__field::Variants::tag(self));
                __field::Variants::write_fields(self, encoder);
            }

            fn read(decoder: &mut Decoder<'_>) -> __field::Result<Self> {
                __field::Variants::read_fields(decoder.u8()?, decoder)
            }

            #[allow(unused_variables)]
            fn needed_level(&self) -> __field::Level {
                match self { #(#levels)* }
            }

            #[allow(unused_variables)]
            fn visit_texts(&self, _holder: &'static str, visit: &mut dyn FnMut(&'static str, usize)) {
                match self { #(#visits)* }
            }
        }
        #samples
    })
}

/// The format level from which a field is written, and its value in older records.
struct Since {
    level: u8,
    absent: Expr,
}

fn since(field: &syn::Field) -> Result<Option<Since>> {
    let parse = |input: ParseStream<'_>| {
        let level = value::<LitInt>(input, "level")?.base10_parse()?;
        let absent = further_value(input, "absent")?.unwrap_or_else(|| syn::parse_quote!(Default::default()));
        Ok(Since { level, absent })
    };
    attribute(&field.attrs, "since").map(|since| since.parse_args_with(parse)).transpose()
}

fn record(input: &DeriveInput) -> Result<TokenStream> {
    let missing = || Error::new(Span::call_site(), "`#[record(\"name\")]` is missing");
    let (title, oldest) =
        attribute(&input.attrs, "record").ok_or_else(missing)?.parse_args_with(|input: ParseStream<'_>| {
            let title: LitStr = input.parse()?;
            let oldest =
                further_value::<LitInt>(input, "version")?.map_or(Ok(1_u8), |version| version.base10_parse())?;
            Ok((title, oldest))
        })?;
    let name = &input.ident;
    let fields = if let Data::Struct(data) = &input.data { &data.fields } else { &Fields::Unit };
    let added: Vec<Option<Since>> = fields.iter().map(since).collect::<Result<_>>()?;
    let mut levels: Vec<u8> = added.iter().map(|since| since.as_ref().map_or(0, |since| since.level)).collect();
    if !levels.is_sorted() {
        return Err(Error::new_spanned(fields, "fields must be in the order of their levels"));
    }
    levels.dedup();
    levels.retain(|level| *level > 0);
    let version_at = |level: u8| oldest + levels.iter().filter(|from| **from <= level).count() as u8;
    let (write, read, samples) = if levels.is_empty() {
        let line = format!("{name} as record");
        let check = quote!(|| __field::Layout::describe_record(&<#name as __field::Sample>::samples()));
        let samples =
            quote!(__field::in_own_tests!(inventory::submit!(__field::Layout { name: #line, check: #check });););
        (quote!(self.write(encoder);), quote!(__field::Field::read(decoder)), samples)
    } else {
        let parts = Part::all(fields)?;
        let code = |(part, since): (&Part, &Option<Since>)| {
            let member = &part.member;
            let write = part.write();
            let Some(Since { level, absent }) = since else { return (write, part.read()) };
            let from = version_at(*level);
            let read = quote!(#member: if version < #from { #absent } else { __field::Field::read(decoder)? },);
            (quote!(if encoder.level().0 >= #level { #write }), read)
        };
        let (writes, reads): (Vec<_>, Vec<_>) = parts.iter().zip(&added).map(code).unzip();
        let line = samples(name.to_string(), &quote!(#name), &parts, None);
        let pattern = pattern(&parts);
        let samples = sample_impl(name, vec![line], &quote!(__field::Layout::describe_record));
        (quote!(let Self #pattern = self; #(#writes)*), quote!(Ok(Self { #(#reads)* })), samples)
    };
    let newest = version_at(u8::MAX);
    Ok(quote! {
        #[allow(unused_variables)]
        impl __field::Record for #name {
            const NAME: &'static str = #title;
            const VERSION: u8 = #newest;
            const OLDEST: u8 = #oldest;

            fn version_at(level: __field::Level) -> u8 {
                #oldest #(+ u8::from(level.0 >= #levels))*
            }

            fn encode_fields(&self, encoder: &mut Encoder) {
                #write
            }

            fn decode_fields(version: u8, decoder: &mut Decoder<'_>) -> __field::Result<Self> {
                #read
            }
        }
        #samples
    })
}

fn attribute<'a>(attributes: &'a [Attribute], name: &str) -> Option<&'a Attribute> {
    attributes.iter().find(|attribute| attribute.path().is_ident(name))
}

/// Parses `name = VALUE`.
fn value<T: syn::parse::Parse>(input: ParseStream<'_>, name: &str) -> Result<T> {
    let given: Ident = input.parse()?;
    if given != name {
        return Err(Error::new_spanned(given, format!("expected `{name}`")));
    }
    input.parse::<Token![=]>()?;
    input.parse()
}

/// Parses `, name = VALUE`, if more follows.
fn further_value<T: syn::parse::Parse>(input: ParseStream<'_>, name: &str) -> Result<Option<T>> {
    input.parse::<Option<Token![,]>>()?.map(|_| value(input, name)).transpose()
}
