//! Parses `#[tag(…)]`: the number of a variant, the format level that it needs, and the fields that it leaves out.

use proc_macro2::TokenStream;
use quote::quote;
use syn::parse::ParseStream;
use syn::punctuated::Punctuated;
use syn::{Error, Expr, Ident, LitInt, Member, Result, Token, Variant, parenthesized};

use crate::{Part, value};

pub(crate) enum Tags {
    /// The variant's own tags, of which there is at least one. A value is written with the first that fits it.
    Own(Vec<Tag>),
    /// The variant takes its tag from the enum in this field.
    Of(Ident),
}

pub(crate) struct Tag {
    pub(crate) number: u8,
    pub(crate) level: Option<u8>,
    /// The name of an associated constant that holds the level.
    pub(crate) constant: Option<Ident>,
    /// The fields that are not written, each with the value that the tag stands for, unless that is the default.
    omitted: Vec<(Ident, Option<Expr>)>,
    /// The optional fields that are `Some`, and are written without the byte that says so.
    unwrapped: Vec<Ident>,
}

/// How a tag encodes one field.
pub(crate) enum Encoding {
    Written,
    Unwrapped,
    /// The field is not written, and has this value.
    Omitted(TokenStream),
}

impl Tags {
    pub(crate) fn parse(variant: &Variant, parts: &[Part]) -> Result<Self> {
        let attributes: Vec<_> = variant.attrs.iter().filter(|attribute| attribute.path().is_ident("tag")).collect();
        if attributes.is_empty() {
            return Err(Error::new_spanned(variant, "`#[tag(…)]` is missing"));
        }
        if let [only] = attributes[..]
            && let Ok(field) = only.parse_args_with(|input: ParseStream<'_>| value(input, "of"))
        {
            return Ok(Self::Of(field));
        }
        let tags = attributes.iter().map(|attribute| attribute.parse_args_with(Tag::parse));
        let tags: Vec<Tag> = tags.collect::<Result<_>>()?;
        for tag in &tags {
            for field in tag.omitted.iter().map(|(field, _)| field).chain(&tag.unwrapped) {
                position(parts, field)?;
            }
        }
        Ok(Self::Own(tags))
    }
}

/// Returns the index of the field with this name.
pub(crate) fn position(parts: &[Part], field: &Ident) -> Result<usize> {
    let at = parts.iter().position(|part| is_named(part, field));
    at.ok_or_else(|| Error::new_spanned(field, "the variant has no such field"))
}

fn is_named(part: &Part, field: &Ident) -> bool {
    matches!(&part.member, Member::Named(name) if name == field)
}

impl Tag {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let number = input.parse::<LitInt>()?.base10_parse()?;
        let mut tag = Self { number, level: None, constant: None, omitted: Vec::new(), unwrapped: Vec::new() };
        while input.parse::<Option<Token![,]>>()?.is_some() {
            let name: Ident = input.parse()?;
            if name == "level" {
                input.parse::<Token![=]>()?;
                tag.level = Some(input.parse::<LitInt>()?.base10_parse()?);
                tag.constant = input.parse::<Option<Token![as]>>()?.map(|_| input.parse()).transpose()?;
            } else if name == "omits" {
                tag.omitted = list(input, omitted_field)?;
            } else if name == "unwraps" {
                tag.unwrapped = list(input, |input| input.parse())?;
            } else {
                return Err(Error::new_spanned(name, "expected `level`, `omits` or `unwraps`"));
            }
        }
        Ok(tag)
    }

    pub(crate) fn encoding(&self, part: &Part) -> Encoding {
        let kind = &part.field_type;
        match self.omitted.iter().find(|(field, _)| is_named(part, field)) {
            Some((_, Some(value))) => Encoding::Omitted(quote!(#value)),
            Some((_, None)) => Encoding::Omitted(quote!(<#kind as Default>::default())),
            None if self.unwrapped.iter().any(|field| is_named(part, field)) => Encoding::Unwrapped,
            None => Encoding::Written,
        }
    }

    /// Returns the code that writes the fields that follow the tag.
    pub(crate) fn write(&self, parts: &[Part]) -> TokenStream {
        let writes = parts.iter().map(|part| {
            let variable = &part.variable;
            let write = part.write();
            match self.encoding(part) {
                Encoding::Written => write,
                Encoding::Unwrapped => quote!(if let Some(#variable) = #variable { #write }),
                Encoding::Omitted(_) => quote!(),
            }
        });
        writes.collect()
    }

    /// Returns the code that initializes all fields of the variant.
    pub(crate) fn read(&self, parts: &[Part]) -> TokenStream {
        let reads = parts.iter().map(|part| {
            let member = &part.member;
            match self.encoding(part) {
                Encoding::Written => part.read(),
                Encoding::Unwrapped => quote!(#member: Some(__field::Field::read(decoder)?),),
                Encoding::Omitted(value) => quote!(#member: #value,),
            }
        });
        reads.collect()
    }

    /// Returns the condition under which the tag fits a value, or `None` if it fits all values.
    fn condition(&self, parts: &[Part]) -> Option<TokenStream> {
        let conditions = parts.iter().filter_map(|part| {
            let Part { variable, field_type, .. } = part;
            match self.encoding(part) {
                Encoding::Written => None,
                Encoding::Unwrapped => Some(quote!(#variable.is_some())),
                Encoding::Omitted(value) => Some(quote!(<#field_type as PartialEq>::eq(#variable, &#value))),
            }
        });
        conditions.reduce(|first, second| quote!(#first && #second))
    }
}

/// Returns a block that runs the `code` of the first tag that fits the value. The last tag must fit all that is left.
pub(crate) fn for_first_fitting(tags: &[Tag], parts: &[Part], code: &dyn Fn(&Tag) -> TokenStream) -> TokenStream {
    let Some((tag, later)) = tags.split_first() else { return quote!({}) };
    let code_of_tag = code(tag);
    match tag.condition(parts) {
        None => quote!({ #code_of_tag }),
        Some(condition) if later.is_empty() => quote!({
            debug_assert!(#condition, "no tag fits the value");
            #code_of_tag
        }),
        Some(condition) => {
            let otherwise = for_first_fitting(later, parts, code);
            quote!({ if #condition { #code_of_tag } else #otherwise })
        }
    }
}

/// Parses `FIELD` or `FIELD = VALUE`.
fn omitted_field(input: ParseStream<'_>) -> Result<(Ident, Option<Expr>)> {
    let field = input.parse()?;
    let value = input.parse::<Option<Token![=]>>()?.map(|_| input.parse()).transpose()?;
    Ok((field, value))
}

/// Parses `(ITEM, …)`.
fn list<T>(input: ParseStream<'_>, item: fn(ParseStream<'_>) -> Result<T>) -> Result<Vec<T>> {
    let items;
    parenthesized!(items in input);
    Ok(Punctuated::<T, Token![,]>::parse_terminated_with(&items, item)?.into_iter().collect())
}
