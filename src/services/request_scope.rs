//! Lets a part of a request run in a task of its own, and still count as that request in the logs and for the memory
//! limits. The scope gives no access: the principal carries the checks of its credential (`CredentialCheck`).

use onggi_admission::ticket;
use onggi_observability::access;

/// Wraps a future that is about to be spawned, so that it keeps the request's access log notes and admission ticket.
pub fn in_request_scope<F: Future>(part: F) -> impl Future<Output = F::Output> {
    access::with_current_note(ticket::with_current_ticket(part))
}
