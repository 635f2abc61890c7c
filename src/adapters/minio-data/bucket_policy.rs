//! Turns a MinIO bucket policy into the document to store, whose mark gives it MinIO's meaning.

use serde_json::Value;

use crate::policy::to_stored;

/// Returns the document to store, or `None` if `document` is no JSON object.
pub fn translated(document: &[u8]) -> Option<String> {
    let mut policy: Value = serde_json::from_slice(document).ok()?;
    sort_texts(&mut policy);
    to_stored(&policy)
}

/// Sorts all lists of strings, because a running MinIO writes them in a different order each time. The parser has
/// limited the depth.
fn sort_texts(value: &mut Value) {
    match value {
        Value::Array(items) if items.iter().all(Value::is_string) => items.sort_by_key(Value::to_string),
        Value::Array(items) => items.iter_mut().for_each(sort_texts),
        Value::Object(elements) => elements.values_mut().for_each(sort_texts),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::translated;

    #[test]
    fn the_stored_form_does_not_depend_on_the_order_of_lists() {
        let stored = |actions: [&str; 2]| {
            let statement =
                json!({"Effect": "Deny", "Principal": "*", "Action": actions, "Resource": "arn:aws:s3:::a/*"});
            translated(json!({"Statement": [statement]}).to_string().as_bytes()).unwrap()
        };
        assert_eq!(stored(["s3:GetObject", "s3:DeleteObject"]), stored(["s3:DeleteObject", "s3:GetObject"]));
    }
}
