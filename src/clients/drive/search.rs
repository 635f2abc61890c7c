//! `onggi drive search`: finds files by the words in them.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use onggi_cli_support::language::pick;
use onggi_cli_support::output;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::DriveClient;
use crate::entries::text;
use crate::sharing;

/// How often the command waits for newly uploaded files to be indexed. `WAIT` is the length of each wait.
const WAITS_MAX: u32 = 10;
const WAIT: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub struct SearchArguments {
    /// Words to search for. A file must contain all of them
    #[arg(required = true)]
    words: Vec<String>,
    /// Search only this folder
    #[arg(long, value_name = "FOLDER")]
    path: Option<String>,
    /// Maximum number of files to show. The newest files come first
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

#[derive(Deserialize)]
struct Page {
    hits: Vec<Value>,
    cursor: Option<String>,
    /// Missing in the answers of older servers.
    #[serde(default)]
    partly_searched: Vec<Value>,
    indexing: bool,
}

pub async fn search(client: &DriveClient, arguments: SearchArguments, json: bool) -> Result<()> {
    let query = arguments.words.join(" ");
    let limit = arguments.limit as usize;
    let mut hits = Vec::<Value>::new();
    let mut partly_searched = Vec::<Value>::new();
    let mut cursor = None::<String>;
    let mut waits = 0;
    let is_indexing = loop {
        let request = json!({
            "query": query,
            "path": arguments.path,
            "limit": limit - hits.len(),
            "cursor": cursor,
            // The server must wait for the context lines, because a terminal cannot add them later.
            "wait_for_context": true,
        });
        let page: Page = client.call("/files/search_contents", &request).await?;
        if page.indexing && cursor.is_none() && waits < WAITS_MAX {
            waits += 1;
            tokio::time::sleep(WAIT).await;
            continue;
        }
        hits.extend(page.hits);
        partly_searched.extend(page.partly_searched);
        cursor = page.cursor;
        if cursor.is_none() || hits.len() >= limit {
            break page.indexing;
        }
    };
    if json {
        return output::print_json(&json!({
            "hits": hits,
            "has_more": cursor.is_some(),
            "partly_searched": partly_searched,
            "indexing": is_indexing,
        }));
    }
    let has_shared = client.root().is_none() && hits.iter().any(|hit| hit["root"].is_string());
    let names = if has_shared { sharing::names_of_roots(client).await? } else { HashMap::new() };
    for hit in &hits {
        let path = text(&hit["entry"]["path"]);
        match hit["root"].as_str().and_then(|root| names.get(root)) {
            Some(name) => println!("{}", say!("{path} (in {name})", "{path} (위치: {name})")),
            None => println!("{path}"),
        }
        if let Some(context) = hit["context"].as_str() {
            println!("    {context}");
        }
    }
    if cursor.is_some() {
        eprintln!(
            "{}",
            pick(
                "more files match: add a word, or raise --limit",
                "일치하는 파일이 더 있습니다. 검색어를 추가하거나 --limit 값을 늘리세요"
            )
        );
    } else if hits.is_empty() {
        eprintln!("{}", pick("no file has these words", "이 단어가 들어 있는 파일이 없습니다"));
    }
    for file in &partly_searched {
        let path = text(&file["entry"]["path"]);
        eprintln!("{}", say!("{path} was not searched to its end", "{path} 파일은 끝까지 검색하지 못했습니다"));
    }
    if is_indexing {
        eprintln!(
            "{}",
            pick(
                "some files are not indexed yet: search again later",
                "아직 색인되지 않은 파일이 있습니다. 잠시 후 다시 검색하세요"
            )
        );
    }
    Ok(())
}
