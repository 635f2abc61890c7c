//! Derives `Effects`: what regions and quota do with each command of an enum.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, Data, DeriveInput, Error, Ident, Result, Variant};

use crate::attribute;

/// The contents of `#[effects(…)]`.
#[derive(Clone, Default)]
struct EffectsAttribute {
    regions: Option<Ident>,
    quota: Option<Ident>,
}

impl EffectsAttribute {
    fn extended_by(mut self, attributes: &[Attribute]) -> Result<Self> {
        let Some(effects) = attribute(attributes, "effects") else { return Ok(self) };
        effects.parse_nested_meta(|item| {
            if item.path.is_ident("regions") {
                self.regions = Some(item.value()?.parse()?);
            } else if item.path.is_ident("quota") {
                self.quota = Some(item.value()?.parse()?);
            } else {
                return Err(item.error("expected `regions` or `quota`"));
            }
            Ok(())
        })?;
        Ok(self)
    }
}

pub(crate) fn derive(input: &DeriveInput) -> Result<TokenStream> {
    let Data::Enum(data) = &input.data else {
        return Err(Error::new_spanned(input, "only an enum of commands has effects"));
    };
    let enum_defaults = EffectsAttribute::default().extended_by(&input.attrs)?;
    let mut effects_arms = Vec::new();
    let mut quota_arms = Vec::new();
    for variant in &data.variants {
        let ident = &variant.ident;
        let stated = enum_defaults.clone().extended_by(&variant.attrs)?;
        let EffectsAttribute { regions: Some(regions), quota: Some(quota) } = stated else {
            let advice = "say what regions and quota do with this command: `#[effects(regions = …, quota = …)]`";
            return Err(Error::new_spanned(ident, advice));
        };
        effects_arms.push(quote!(Self::#ident { .. } => Effects { regions: Regions::#regions, quota: Quota::#quota },));
        if quota == "Checked" {
            quota_arms.push(quota_arm(variant)?);
        }
    }
    let quota_method = (!quota_arms.is_empty()).then(|| {
        quote! {
            /// Returns the bucket and the quota of its user, if the change is decided against one.
            pub fn quota_mut(&mut self) -> Option<(::onggi_metadata::id::BucketId, &mut u64)> {
                let (bucket, quota_bytes) = match self {
                    #(#quota_arms)*
                    _ => return None,
                };
                Some((bucket, quota_bytes.as_mut()?))
            }
        }
    });
    let name = &input.ident;
    Ok(quote! {
        impl #name {
            pub fn effects(&self) -> ::onggi_metadata::command::effects::Effects {
                use ::onggi_metadata::command::effects::{Effects, Quota, Regions};
                match self { #(#effects_arms)* }
            }

            #quota_method
        }
    })
}

/// Returns the match arm that finds the bucket and the quota in a variant, or else in its last field.
fn quota_arm(variant: &Variant) -> Result<TokenStream> {
    let ident = &variant.ident;
    if variant.fields.iter().flat_map(|field| &field.ident).any(|name| name == "quota_bytes") {
        return Ok(quote!(Self::#ident { bucket, quota_bytes, .. } => (*bucket, quota_bytes),));
    }
    let last = variant.fields.members().last().ok_or_else(|| Error::new_spanned(ident, "no field holds the quota"))?;
    Ok(quote!(Self::#ident { #last: inner, .. } => (inner.bucket, &mut inner.quota_bytes),))
}
