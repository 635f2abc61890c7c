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
pub fn level(layout: &mut Layout<'_>) {
    for disk in 0..layout.disk_count() {
        // Nodes below their share come first, then nodes that may take one more. The loop ends if the rules permit no
        // move.
        while layout.count(disk) > layout.share(disk).ceil {
            let lacking = emptiest_first(layout, |layout, to| layout.count(to) < layout.share(to).floor);
            let roomy = emptiest_first(layout, |layout, to| layout.count(to) < layout.share(to).ceil);
            if !shift(layout, &[disk], &lacking) && !shift(layout, &[disk], &roomy) {
                break;
            }
        }
    }
    for disk in 0..layout.disk_count() {
        while layout.count(disk) < layout.share(disk).floor {
            let mut giving = emptiest_first(layout, |layout, from| layout.count(from) > layout.share(from).floor);
            giving.reverse();
            if !shift(layout, &giving, &[disk]) {
                break;
            }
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
    for (group, from, home) in layout.moves_back() {
        if layout.copies() == fewest || failed == FAILED_RECLAIMS_MAX {
            return;
        }
        let has_room = layout.count(home) < layout.share(home).ceil || layout.has_loose(home);
        if !has_room || !layout.may_move(group, from, home) {
            continue;
        }
        layout.move_group(group, from, home);
        let too_many = layout.count(home) > layout.share(home).ceil;
        let too_few = layout.count(from) < layout.share(from).floor;
        let giving = if too_many {
            vec![home]
        } else {
            emptiest_first(layout, |layout, disk| layout.count(disk) > layout.share(disk).floor)
        };
        let taking = if too_few {
            vec![from]
        } else {
            emptiest_first(layout, |layout, disk| layout.count(disk) < layout.share(disk).ceil)
        };
        if (too_many || too_few) && !shift_freely(layout, &giving, &taking) {
            layout.move_group(group, home, from);
            failed += 1;
        }
    }
}

fn emptiest_first(layout: &Layout<'_>, which: impl Fn(&Layout<'_>, usize) -> bool) -> Vec<usize> {
    let mut disks: Vec<usize> = (0..layout.disk_count()).filter(|disk| which(layout, *disk)).collect();
    disks.sort_by(|a, b| layout.fullness(*a).total_cmp(&layout.fullness(*b)).then(a.cmp(b)));
    disks
}

/// Moves one replica from a node of `from` to a node of `to`, if possible without a copy, and if possible in one step.
fn shift(layout: &mut Layout<'_>, from: &[usize], to: &[usize]) -> bool {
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
    let mut by: Vec<Option<(usize, usize)>> = vec![None; layout.disk_count()];
    let mut unmet: Vec<usize> = (0..layout.disk_count()).filter(|disk| !from.contains(disk)).collect();
    let mut queue = VecDeque::from(from.to_vec());
    while let Some(here) = queue.pop_front() {
        if to.contains(&here) {
            return Some(chain_to(here, &by));
        }
        unmet.retain(|next| {
            let Some(group) = edge(layout, here, *next) else { return true };
            by[*next] = Some((here, group));
            queue.push_back(*next);
            false
        });
    }
    None
}

fn chain_to(end: usize, by: &[Option<(usize, usize)>]) -> Vec<Step> {
    let mut chain = Vec::new();
    let mut to = end;
    while let Some((from, group)) = by[to] {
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
