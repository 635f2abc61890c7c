//! The pages of `/oauth2/authorize`, without scripts, images or external resources.
//! Invariant: all text from outside is escaped; a page cannot be framed, and its form is sent to this node only.

use std::fmt::Write as _;

use axum::response::Response;
use http::StatusCode;

use crate::files::accounts::authorize::Ask;
use crate::files::accounts::login_flow::RETURN_PATH;
use crate::files::auth::AuthError;
use crate::files::html::{Page, escaped};
use crate::services::Secret;

const STYLE: &str = "\
:root{color-scheme:light dark;font:16px/1.5 system-ui,sans-serif}
body{margin:0;min-height:100vh;display:grid;place-items:center;background:Canvas;color:CanvasText}
main{width:min(24rem,100% - 3rem);padding:2rem 0}
h1{font-size:1.5rem;margin:0 0 1rem}
label{display:block;margin:1rem 0 .25rem}
input{box-sizing:border-box;width:100%;padding:.6rem;font:inherit;border:1px solid GrayText;border-radius:.4rem}
button{margin:1.5rem 0 0;width:100%;padding:.7rem;font:inherit;font-weight:600;border:0;border-radius:.4rem;background:#8a4b1f;color:#fff}
code{display:block;padding:.8rem;border:1px solid GrayText;border-radius:.4rem;overflow-wrap:anywhere;user-select:all}
p.problem{color:#b3261e;font-weight:600}
@media(prefers-color-scheme:dark){p.problem{color:#ff9a90}}
a{color:LinkText}";

/// The sign-in form. `provider`: the name of the identity provider. `error`: why the last attempt failed.
pub fn sign_in(ask: &Ask, provider: Option<&str>, error: Option<&AuthError>) -> Response {
    let mut main =
        format!("<h1>Sign in to Onggi</h1><p><b>{}</b> asks for access to your files.", escaped(&ask.client));
    if let Some(redirect) = ask.redirect.as_ref().filter(|redirect| redirect.as_str() != RETURN_PATH) {
        let _ = write!(main, " After signing in, you return to {}.", escaped(redirect.as_str()));
    }
    if ask.redirect.as_ref().is_some_and(|redirect| redirect.as_str() == RETURN_PATH) {
        main.push_str(" Go on only if you have just begun this in that app yourself.");
    }
    main.push_str("</p>");
    if let Some(error) = error {
        error.log();
        let _ = write!(main, "<p class=\"problem\" role=\"alert\">{}</p>", escaped(&sentence(&error.message())));
    }
    main.push_str("<form method=\"post\" action=\"/oauth2/authorize\">");
    for (name, value) in ask.parameters() {
        let _ = write!(main, "<input type=\"hidden\" name=\"{name}\" value=\"{}\">", escaped(value));
    }
    main.push_str(
        "<label for=\"username\">User name</label>\
         <input id=\"username\" name=\"username\" autocomplete=\"username\" autocapitalize=\"none\" spellcheck=\"false\" required autofocus>\
         <label for=\"password\">Password</label>\
         <input id=\"password\" name=\"password\" type=\"password\" autocomplete=\"current-password\" required>\
         <button>Sign in and allow</button>",
    );
    if let Some(provider) = provider.map(escaped) {
        let _ = write!(
            main,
            "<button name=\"provider\" value=\"1\" formnovalidate>Sign in with {provider} and allow</button>"
        );
    }
    main.push_str("</form>");
    if let Some(cancel) = ask.cancel() {
        let _ = write!(main, "<p><a href=\"{}\">Cancel</a></p>", escaped(&cancel));
    }
    let target = ask.redirect.as_ref().map(|uri| format!(" {}", uri.csp_source())).unwrap_or_default();
    let status = error.map_or(StatusCode::OK, |error| error.answer().0);
    let mut response = page(status, &format!("'self'{target}"), &main);
    if let Some(error) = error {
        error.stamp(&mut response);
    }
    response
}

/// For a client without a redirect URI: the user copies the code.
pub fn code(client: &str, code: &Secret) -> Response {
    let main = format!(
        "<h1>Almost done</h1><p>Copy this code into <b>{}</b>. It is valid once, for ten minutes.</p><code>{}</code>",
        escaped(client),
        escaped(code.expose())
    );
    page(StatusCode::OK, "'none'", &main)
}

pub fn back_to_the_app() -> Response {
    page(StatusCode::OK, "'none'", "<h1>Done</h1><p>Close this page, and go back to the app.</p>")
}

pub fn problem(problem: &str) -> Response {
    cannot_sign_in(StatusCode::BAD_REQUEST, problem)
}

pub fn failure(error: &AuthError) -> Response {
    error.log();
    cannot_sign_in(error.answer().0, &error.message())
}

pub fn cannot_sign_in(status: StatusCode, problem: &str) -> Response {
    let problem = escaped(&sentence(problem));
    let main = format!(
        "<h1>Cannot sign in</h1><p class=\"problem\" role=\"alert\">{problem}</p><p><a href=\"/\">Back to Onggi</a></p>"
    );
    page(status, "'none'", &main)
}

/// For a browser that does not go on to the identity provider by itself.
pub fn going_on(url: &str) -> Response {
    page(StatusCode::OK, "'none'", &format!("<p><a href=\"{}\">Continue to sign in</a></p>", escaped(url)))
}

fn page(status: StatusCode, form_action: &str, main: &str) -> Response {
    let body = format!("<main>{main}</main>");
    Page { title: "Onggi", style: STYLE, form_action, body: &body }.response(status)
}

fn sentence(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().map(|first| first.to_uppercase().collect::<String>()).unwrap_or_default();
    format!("{first}{}{}", chars.as_str(), if text.ends_with('.') { "" } else { "." })
}

#[cfg(test)]
mod tests {
    use crate::files::accounts::authorize::page::sentence;

    #[test]
    fn a_problem_is_said_in_a_sentence() {
        assert_eq!(sentence("the token is not valid"), "The token is not valid.");
    }
}
