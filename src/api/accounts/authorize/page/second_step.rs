//! The page of `/oauth2/authorize` that asks for the second factor. Its only script submits a passkey's assertion.

use std::fmt::Write as _;

use axum::response::Response;
use http::StatusCode;
use onggi_services::accounts::AccountError;
use onggi_web_middleware::auth::AuthError;
use onggi_web_middleware::html::{Page, escaped};

use super::{STYLE, alert, body};
use crate::authorize::AuthorizeRequest;

const SCRIPT: &str = r"
const button = document.getElementById('use-passkey')
const bytes = (text) => Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), (one) => one.charCodeAt(0))
const text = (data) => btoa(String.fromCharCode(...new Uint8Array(data))).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
button?.addEventListener('click', async () => {
  const publicKey = JSON.parse(button.dataset.options)
  publicKey.challenge = bytes(publicKey.challenge)
  for (const known of publicKey.allowCredentials) known.id = bytes(known.id)
  try {
    const answer = await navigator.credentials.get({ publicKey })
    const response = {}
    for (const name of ['clientDataJSON', 'authenticatorData', 'signature', 'userHandle']) {
      if (answer.response[name]) response[name] = text(answer.response[name])
    }
    button.form.elements.passkey.value = JSON.stringify({ rawId: text(answer.rawId), response })
    button.form.submit()
  } catch {
    document.getElementById('no-passkey').hidden = false
  }
})
";

/// Renders the page that asks for the second factor. `error` is the response to a correct password, and says which
/// factors the user has.
pub fn ask_for_factor(
    authorization: &AuthorizeRequest,
    user: &str,
    sealed_password: &str,
    error: &AuthError,
) -> Response {
    let language = authorization.language;
    let say = |english, korean| language.say(english, korean);
    let offer = error.0.offer();
    let mut main = format!(
        "<h1>{}</h1><p><b>{}</b>{}</p>",
        say("Second factor", "2단계 인증"),
        escaped(&authorization.client),
        say(" asks for access to your files.", "에서 내 파일에 대한 접근을 요청합니다."),
    );
    if matches!(error.0, AccountError::WrongFactor(_)) {
        main.push_str(&alert(language, error.status_and_code().1, &error.message()));
    }
    main.push_str("<form method=\"post\" action=\"/oauth2/authorize\">");
    for (name, value) in authorization.parameters().chain([("username", user), ("sealed_password", sealed_password)]) {
        let _ = write!(main, "<input type=\"hidden\" name=\"{name}\" value=\"{}\">", escaped(value));
    }
    if let Some(options) = offer.and_then(|offer| offer.passkey_options.as_deref()) {
        let _ = write!(
            main,
            "<input type=\"hidden\" name=\"passkey\">\
             <button type=\"button\" id=\"use-passkey\" data-options=\"{}\">{}</button>\
             <p class=\"problem\" role=\"alert\" id=\"no-passkey\" hidden>{}</p>",
            escaped(options),
            say("Use a passkey", "패스키 사용"),
            say("The browser got no answer from a passkey.", "브라우저가 패스키의 응답을 받지 못했습니다."),
        );
    }
    let label = if offer.is_some_and(|offer| offer.has_authenticator) {
        say("Code from your app, or a recovery code", "인증 앱의 코드 또는 복구 코드")
    } else {
        say("Recovery code", "복구 코드")
    };
    let _ = write!(
        main,
        "<label for=\"otp\">{label}</label>\
         <input id=\"otp\" name=\"otp\" autocomplete=\"one-time-code\" autocapitalize=\"none\" spellcheck=\"false\" required autofocus>\
         <button>{}</button></form>",
        say("Sign in and allow", "로그인하고 허용"),
    );
    if let Some(cancel) = authorization.cancel_url() {
        let _ = write!(main, "<p><a href=\"{}\">{}</a></p>", escaped(&cancel), say("Cancel", "취소"));
    }
    let target = authorization.redirect.as_ref().map(|uri| format!(" {}", uri.csp_source())).unwrap_or_default();
    let form_action = format!("'self'{target}");
    let body = body(language, &main);
    let page = Page { title: "Onggi", style: STYLE, form_action: &form_action, body: &body };
    page.with_script(StatusCode::UNAUTHORIZED, SCRIPT)
}
