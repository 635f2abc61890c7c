//! `onggi drive comment`, `comments`, `uncomment` and `mentions`.

use anyhow::Result;
use clap::Args;
use onggi_cli_support::language::pick;
use onggi_cli_support::output;
use serde_json::{Value, json};

use super::client::{DriveClient, with_retries};
use super::entries::text;

#[derive(Debug, Args)]
pub struct CommentArguments {
    /// File in the drive
    path: String,
    /// The comment; @NAME mentions a user
    text: String,
    /// Replace the text of this comment of yours, by the number that `comments` shows
    #[arg(long, value_name = "NUMBER")]
    edit: Option<String>,
}

pub async fn write(client: &DriveClient, arguments: CommentArguments, json: bool) -> Result<()> {
    let mut request = json!({ "path": arguments.path, "text": arguments.text });
    let operation = match arguments.edit {
        Some(number) => {
            request["comment"] = json!(number);
            "/files/comments/edit"
        }
        None => {
            request["request_id"] = json!(hex::encode(rand::random::<[u8; 16]>()));
            "/files/comments/add"
        }
    };
    let written: Value = with_retries(async || client.call::<Value>(operation, &request).await).await?;
    if json {
        return output::print_json(&written);
    }
    println!("{}", say!("comment {} was saved", "{}번 댓글을 저장했습니다", text(&written["comment"])));
    let names: Vec<String> = written["not_notified"].as_array().into_iter().flatten().map(text).collect();
    if !names.is_empty() {
        eprintln!(
            "{}",
            say!(
                "not notified: {} (check the names, and who may see the file)",
                "알리지 못한 사람: {} (이름과 파일을 볼 권한을 확인하세요)",
                names.join(", ")
            )
        );
    }
    Ok(())
}

pub async fn list(client: &DriveClient, path: &str, json: bool) -> Result<()> {
    let mut comments = Vec::<Value>::new();
    let mut cursor = Value::Null;
    loop {
        let page: Value = client.call("/files/comments/list", &json!({ "path": path, "cursor": cursor })).await?;
        comments.extend(page["comments"].as_array().cloned().unwrap_or_default());
        cursor = page["cursor"].clone();
        if cursor.is_null() {
            break;
        }
    }
    if json {
        return output::print_json(&comments);
    }
    for comment in &comments {
        let author = comment["author"].as_str().unwrap_or(pick("(deleted user)", "(삭제된 사용자)"));
        let edited = if comment["edited"].is_null() { "" } else { pick("  edited", "  수정됨") };
        println!("{}  {author}  {}{edited}", text(&comment["comment"]), text(&comment["created"]));
        print_text(comment);
    }
    Ok(())
}

/// Prints a comment's text indented, so that it cannot imitate the comment of another user.
fn print_text(comment: &Value) {
    for line in text(&comment["text"]).lines() {
        println!("    {}", line.replace('\t', "    "));
    }
}

pub async fn mentions(client: &DriveClient, limit: usize, json: bool) -> Result<()> {
    let mut mentions = Vec::<Value>::new();
    let mut cursor = Value::Null;
    while mentions.len() < limit {
        let page: Value = client.call_outside("/files/comments/mentions", &json!({ "cursor": cursor })).await?;
        mentions.extend(page["mentions"].as_array().cloned().unwrap_or_default());
        cursor = page["cursor"].clone();
        if cursor.is_null() {
            break;
        }
    }
    mentions.truncate(limit);
    if json {
        return output::print_json(&mentions);
    }
    for mention in &mentions {
        let author = mention["author"].as_str().unwrap_or(pick("(deleted user)", "(삭제된 사용자)"));
        let place = mention["place"].as_str().map(|place| format!("{place}: ")).unwrap_or_default();
        println!("{author}  {}  {place}{}", text(&mention["time"]), text(&mention["entry"]["path"]));
        print_text(mention);
    }
    Ok(())
}

pub async fn delete(client: &DriveClient, path: &str, number: &str, json: bool) -> Result<()> {
    let _: Value = client.call("/files/comments/delete", &json!({ "path": path, "comment": number })).await?;
    output::done(json, pick("the comment was deleted", "댓글을 삭제했습니다"))
}
