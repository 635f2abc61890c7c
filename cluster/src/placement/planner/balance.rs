//! Moves replicas from nodes above their share to nodes below it, with as few moves as possible. Moves that need no
//! copy are tried first, and direct moves before chains.
//!
//! Invariant: each step improves one node and makes none worse, so the balancing ends.

use std::collections::VecDeque;

use super::layout::Layout;

/// The most failed searches in `reclaim`. Each has visited every node, so with 1,000 nodes this many take about a
/// second.
const FAILED_RECLAIMS_MAX: usize = 256;

struct Step {
    group: usize,
    from: usize,
    to: usize,
}

/// Balances the layout, so that every node has its share rounded up or down.
pub fn rebalance(layout: &mut Layout<'_>) {
    move_new_groups(layout);
    for disk in 0..layout.disk_count() {
        // Nodes below their share come first, then nodes that may take one more. The loop ends if the rules permit no
        // move.
        while layout.count(disk) > layout.share(disk).ceil {
            let below_share =
                emptiest_first(layout, |layout, to| layout.has_space(to) && layout.count(to) < layout.share(to).floor);
            let below_ceiling =
                emptiest_first(layout, |layout, to| layout.has_space(to) && layout.count(to) < layout.share(to).ceil);
            if !shift(layout, &[disk], &below_share) && !shift(layout, &[disk], &below_ceiling) {
                break;
            }
        }
    }
    for disk in 0..layout.disk_count() {
        while layout.has_space(disk) && layout.count(disk) < layout.share(disk).floor {
            let mut sources = emptiest_first(layout, |layout, from| layout.count(from) > layout.share(from).floor);
            sources.reverse();
            if !shift(layout, &sources, &[disk]) {
                break;
            }
        }
    }
}

/// Makes as many of the necessary moves as possible with new groups. The group of a new key range is still empty, so it
/// moves at almost no cost.
fn move_new_groups(layout: &mut Layout<'_>) {
    for (group, from) in layout.new_replicas() {
        let is_above_ceiling = layout.count(from) > layout.share(from).ceil;
        if layout.count(from) <= layout.share(from).floor {
            continue;
        }
        let destinations = emptiest_first(layout, |layout, to| {
            let wanted = if is_above_ceiling { layout.share(to).ceil } else { layout.share(to).floor };
            layout.count(to) < wanted && layout.may_move(group, from, to)
        });
        if let Some(to) = destinations.first() {
            layout.move_group(group, from, *to);
        }
    }
}

/// Undoes copies that turned out to be unnecessary. A replica returns to where it was, and others that have to be
/// copied anyway make room for it.
pub fn reclaim(layout: &mut Layout<'_>) {
    let fewest = layout.fewest_copies();
    if layout.copies() <= fewest {
        return;
    }
    layout.loosen();
    let mut failed = 0;
    for (group, from, original) in layout.moves_back() {
        if layout.copies() == fewest || failed == FAILED_RECLAIMS_MAX {
            return;
        }
        let has_capacity = layout.count(original) < layout.share(original).ceil || layout.has_loose(original);
        if !has_capacity || !layout.may_move(group, from, original) {
            continue;
        }
        layout.move_group(group, from, original);
        let too_many = layout.count(original) > layout.share(original).ceil;
        let too_few = layout.count(from) < layout.share(from).floor;
        let sources = if too_many {
            vec![original]
        } else {
            emptiest_first(layout, |layout, disk| layout.count(disk) > layout.share(disk).floor)
        };
        let destinations = if too_few {
            vec![from]
        } else {
            emptiest_first(layout, |layout, disk| layout.count(disk) < layout.share(disk).ceil)
        };
        if (too_many || too_few) && !shift_freely(layout, &sources, &destinations) {
            layout.move_group(group, original, from);
            failed += 1;
        }
    }
}

fn emptiest_first(layout: &Layout<'_>, predicate: impl Fn(&Layout<'_>, usize) -> bool) -> Vec<usize> {
    let mut disks: Vec<usize> = (0..layout.disk_count()).filter(|disk| predicate(layout, *disk)).collect();
    disks.sort_by(|a, b| layout.fullness(*a).total_cmp(&layout.fullness(*b)).then(a.cmp(b)));
    disks
}

/// Moves one replica from a node of `from` to a node of `to`, if possible without a copy, and if possible in one step.
fn shift(layout: &mut Layout<'_>, from: &[usize], to: &[usize]) -> bool {
    if to.is_empty() {
        return false;
    }
    let any = |layout: &Layout<'_>, from, to| layout.cheapest(from, to);
    shift_freely(layout, from, to) || move_directly(layout, from, to, any) || move_by_chain(layout, from, to, any)
}

fn shift_freely(layout: &mut Layout<'_>, from: &[usize], to: &[usize]) -> bool {
    let free = |layout: &Layout<'_>, from, to| layout.freely_movable(from, to);
    let loose: Vec<usize> = from.iter().copied().filter(|disk| layout.has_loose(*disk)).collect();
    move_directly(layout, &loose, to, free) || move_by_chain(layout, &loose, to, free)
}

/// The group that may move from one node to another, if there is one.
type Edge = Option<usize>;

fn move_directly(
    layout: &mut Layout<'_>,
    from: &[usize],
    to: &[usize],
    edge: impl Fn(&Layout<'_>, usize, usize) -> Edge,
) -> bool {
    let pairs = from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to)));
    let mut movable = pairs.filter_map(|(from, to)| Some((edge(layout, from, to)?, from, to)));
    let Some((group, from, to)) = movable.next() else { return false };
    layout.move_group(group, from, to);
    true
}

fn move_by_chain(
    layout: &mut Layout<'_>,
    from: &[usize],
    to: &[usize],
    edge: impl Fn(&Layout<'_>, usize, usize) -> Edge,
) -> bool {
    shortest_chain(layout, from, to, edge).is_some_and(|chain| apply_chain(layout, chain))
}

/// Finds the shortest chain of moves by a breadth-first search over nodes. Nearly all nodes are one step from each
/// other, so few remain unvisited after a short time.
fn shortest_chain(
    layout: &Layout<'_>,
    from: &[usize],
    to: &[usize],
    edge: impl Fn(&Layout<'_>, usize, usize) -> Edge,
) -> Option<Vec<Step>> {
    let mut predecessors: Vec<Option<(usize, usize)>> = vec![None; layout.disk_count()];
    let mut unvisited: Vec<usize> = (0..layout.disk_count()).filter(|disk| !from.contains(disk)).collect();
    let mut queue = VecDeque::from(from.to_vec());
    while let Some(current) = queue.pop_front() {
        if to.contains(&current) {
            return Some(chain_to(current, &predecessors));
        }
        unvisited.retain(|next| {
            let Some(group) = edge(layout, current, *next) else { return true };
            predecessors[*next] = Some((current, group));
            queue.push_back(*next);
            false
        });
    }
    None
}

fn chain_to(end: usize, predecessors: &[Option<(usize, usize)>]) -> Vec<Step> {
    let mut chain = Vec::new();
    let mut to = end;
    while let Some((from, group)) = predecessors[to] {
        chain.push(Step { group, from, to });
        to = from;
    }
    chain
}

/// Makes the moves of a chain, beginning with the last one. If a group occurs twice and blocks its own move, nothing is
/// changed and the result is `false`.
fn apply_chain(layout: &mut Layout<'_>, chain: Vec<Step>) -> bool {
    for (done, step) in chain.iter().enumerate() {
        if !layout.may_move(step.group, step.from, step.to) {
            for Step { group, from, to } in chain[..done].iter().rev() {
                layout.move_group(*group, *to, *from);
            }
            return false;
        }
        layout.move_group(step.group, step.from, step.to);
    }
    true
}
