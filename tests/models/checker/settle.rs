//! Simplifies writes with an unknown outcome, depending on whether any other operation saw their value.
//! Invariant: the simplified operations have a valid order exactly if the original ones have one.

use std::collections::BTreeMap;

use super::history::{Action, Condition, Listed, Operation, Reply, Value};

/// Replaces every value that no operation saw or named.
const UNSEEN: Value = Value::MAX;

/// Marks each write whose value was seen as completed before that value was first seen. Writes whose value was neither
/// seen nor named become equal, because nothing distinguishes them.
pub fn settle(mut operations: Vec<Operation>) -> Vec<Operation> {
    let mut seen: BTreeMap<Value, u64> = BTreeMap::new();
    let mut named: Vec<Value> = Vec::new();
    for operation in &operations {
        for value in observed_values(operation) {
            let first = seen.entry(value).or_insert(u64::MAX);
            *first = operation.replied.min(*first);
        }
        named.extend(named_value(&operation.action));
    }
    for operation in operations.iter_mut().filter(|operation| !operation.is_answered()) {
        let (Action::Put { value, .. } | Action::Delete { marker: value }) = &mut operation.action else { continue };
        if let Some(first) = seen.get(value) {
            (operation.reply, operation.replied) = (Reply::Done, *first);
        } else if !named.contains(value) {
            *value = UNSEEN;
        }
    }
    operations
}

/// Whether no operation saw or named the value of this write.
pub fn is_unseen(action: &Action) -> bool {
    matches!(action, Action::Put { value: UNSEEN, .. } | Action::Delete { marker: UNSEEN })
}

/// Returns the values that certainly existed when the operation took effect.
fn observed_values(operation: &Operation) -> Vec<Value> {
    match (&operation.reply, &operation.action) {
        (Reply::Holds(value), _) => vec![*value],
        (Reply::Done, Action::Put { condition: Condition::Is(value), .. }) => vec![*value],
        (Reply::Versions(versions), _) => {
            let value = |listed: &Listed| match listed {
                Listed::Value(value) => Some(*value),
                Listed::Marker(marker) => *marker,
            };
            versions.iter().filter_map(value).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the value that the operation names in its condition or as a version.
fn named_value(action: &Action) -> Option<Value> {
    match action {
        Action::Put { condition: Condition::Is(value), .. } => Some(*value),
        Action::DeleteVersion { of } | Action::ReadVersion { of } => Some(*of),
        _ => None,
    }
}
