//! The pages of `/oauth2/authorize`, without images or external resources. Only `second_step` has a script.
//! The Korean texts were translated by a language model.
//! Invariant: all text from outside is escaped; a page cannot be framed, and its form is sent to this node only.

pub mod second_step;

use std::fmt::Write as _;

use axum::response::Response;
use http::header::ACCEPT_LANGUAGE;
use http::{HeaderMap, StatusCode};
use onggi_formats::language::Language;
use onggi_formats::reason::Message;
use onggi_services::Secret;
use onggi_web_middleware::auth::AuthError;
use onggi_web_middleware::headers::text;
use onggi_web_middleware::html::{Page, escaped};

use crate::authorize::AuthorizeRequest;
use crate::login_flow::RETURN_PATH;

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
a{color:LinkText}
:lang(ko){word-break:keep-all}";

/// Returns English or Korean, whichever the browser names first, as the web page does.
pub fn language_of(headers: &HeaderMap) -> Language {
    let tags = text(headers, ACCEPT_LANGUAGE.as_str()).unwrap_or("").split(',');
    let mut codes = tags.filter_map(|tag| tag.trim().split(['-', ';']).next());
    if codes.find(|code| ["en", "ko"].contains(code)) == Some("ko") { Language::Korean } else { Language::English }
}

/// Renders the sign-in form. `provider` is the name of the identity provider, and `error` is why the last attempt
/// failed.
pub fn sign_in(authorization: &AuthorizeRequest, provider: Option<&str>, error: Option<&AuthError>) -> Response {
    let language = authorization.language;
    let say = |english, korean| language.say(english, korean);
    let mut main = format!(
        "<h1>{}</h1><p><b>{}</b>{}",
        say("Sign in to Onggi", "Onggi에 로그인"),
        escaped(&authorization.client),
        say(" asks for access to your files.", "에서 내 파일에 대한 접근을 요청합니다."),
    );
    if let Some(redirect) = authorization.redirect.as_ref().filter(|redirect| redirect.as_str() != RETURN_PATH) {
        let _ = write!(
            main,
            " {} {}.",
            say("After signing in, you return to", "로그인한 뒤 돌아갈 주소:"),
            escaped(redirect.as_str())
        );
    }
    if authorization.redirect.as_ref().is_some_and(|redirect| redirect.as_str() == RETURN_PATH) {
        main.push_str(say(
            " Go on only if you have just begun this in that app yourself.",
            " 방금 그 앱에서 직접 시작한 경우에만 계속하세요.",
        ));
    }
    main.push_str("</p>");
    if let Some(error) = error {
        error.log();
        main.push_str(&alert(language, error.status_and_code().1, &error.message()));
    }
    main.push_str("<form method=\"post\" action=\"/oauth2/authorize\">");
    for (name, value) in authorization.parameters() {
        let _ = write!(main, "<input type=\"hidden\" name=\"{name}\" value=\"{}\">", escaped(value));
    }
    let _ = write!(
        main,
        "<label for=\"username\">{}</label>\
         <input id=\"username\" name=\"username\" autocomplete=\"username\" autocapitalize=\"none\" spellcheck=\"false\" required autofocus>\
         <label for=\"password\">{}</label>\
         <input id=\"password\" name=\"password\" type=\"password\" autocomplete=\"current-password\" required>\
         <button>{}</button>",
        say("User name", "사용자 이름"),
        say("Password", "비밀번호"),
        say("Sign in and allow", "로그인하고 허용"),
    );
    if let Some(provider) = provider.map(escaped) {
        let text = say("Sign in with {provider} and allow", "{provider} 계정으로 로그인하고 허용")
            .replace("{provider}", &provider);
        let _ = write!(main, "<button name=\"provider\" value=\"1\" formnovalidate>{text}</button>");
    }
    main.push_str("</form>");
    if let Some(cancel) = authorization.cancel_url() {
        let _ = write!(main, "<p><a href=\"{}\">{}</a></p>", escaped(&cancel), say("Cancel", "취소"));
    }
    let target = authorization.redirect.as_ref().map(|uri| format!(" {}", uri.csp_source())).unwrap_or_default();
    let status = error.map_or(StatusCode::OK, |error| error.status_and_code().0);
    let mut response = page(language, status, &format!("'self'{target}"), &main);
    if let Some(error) = error {
        error.add_common_headers(&mut response);
    }
    response
}

/// Renders the page from which the user copies the code, for a client without a redirect URI.
pub fn code(authorization: &AuthorizeRequest, code: &Secret) -> Response {
    let text = authorization.language.say(
        "<h1>Almost done</h1><p>Copy this code into <b>{client}</b>. It is valid once, for ten minutes.</p>",
        "<h1>거의 끝났습니다</h1><p>이 코드를 복사해서 <b>{client}</b>에 붙여 넣으세요. 10분 동안 한 번만 쓸 수 있습니다.</p>",
    );
    let main =
        format!("{}<code>{}</code>", text.replace("{client}", &escaped(&authorization.client)), escaped(code.expose()));
    page(authorization.language, StatusCode::OK, "'none'", &main)
}

pub fn back_to_the_app(language: Language) -> Response {
    let main = language.say(
        "<h1>Done</h1><p>Close this page, and go back to the app.</p>",
        "<h1>완료</h1><p>이 페이지를 닫고 앱으로 돌아가세요.</p>",
    );
    page(language, StatusCode::OK, "'none'", main)
}

pub fn problem(language: Language, problem: impl Into<Message>) -> Response {
    cannot_sign_in(language, StatusCode::BAD_REQUEST, "invalid", &problem.into())
}

pub fn failure(language: Language, error: &AuthError) -> Response {
    error.log();
    let (status, code) = error.status_and_code();
    cannot_sign_in(language, status, code, &error.message())
}

pub fn cannot_sign_in(language: Language, status: StatusCode, code: &str, message: &Message) -> Response {
    let main = format!(
        "<h1>{}</h1>{}<p><a href=\"/\">{}</a></p>",
        language.say("Cannot sign in", "로그인할 수 없습니다"),
        alert(language, code, message),
        language.say("Back to Onggi", "Onggi로 돌아가기"),
    );
    page(language, status, "'none'", &main)
}

/// Renders a link to the identity provider, for a browser that does not follow the automatic refresh.
pub fn continue_link(language: Language, url: &str) -> Response {
    let label = language.say("Continue to sign in", "로그인 계속하기");
    page(language, StatusCode::OK, "'none'", &format!("<p><a href=\"{}\">{label}</a></p>", escaped(url)))
}

fn page(language: Language, status: StatusCode, form_action: &str, main: &str) -> Response {
    Page { title: "Onggi", style: STYLE, form_action, body: &body(language, main) }.response(status)
}

fn body(language: Language, main: &str) -> String {
    format!("<main lang=\"{}\">{main}</main>", language.say("en", "ko"))
}

/// Returns the paragraph with an error message. Errors that an app's programmer caused keep their English details.
fn alert(language: Language, code: &str, message: &Message) -> String {
    let text = match language {
        Language::English => sentence(&message.text),
        Language::Korean => language.refusal(code, message),
    };
    format!("<p class=\"problem\" role=\"alert\">{}</p>", escaped(&text))
}

fn sentence(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().map(|first| first.to_uppercase().collect::<String>()).unwrap_or_default();
    format!("{first}{}{}", chars.as_str(), if text.ends_with('.') { "" } else { "." })
}

#[cfg(test)]
mod tests {
    use onggi_formats::language::Language;

    use crate::authorize::page::{alert, sentence};

    #[test]
    fn a_problem_is_shown_as_a_sentence() {
        assert_eq!(sentence("the token is not valid"), "The token is not valid.");
    }

    #[test]
    fn a_name_in_a_korean_refusal_is_escaped() {
        let message = onggi_formats::reason::Reason::ProviderRefused { error: "<b>{rest}".into() }.message("refused");
        let text = alert(Language::Korean, "denied", &message);
        assert!(text.ends_with(">ID 공급자가 로그인을 거부했습니다. (`&lt;b&gt;{rest}`)</p>"), "{text}");
    }
}
