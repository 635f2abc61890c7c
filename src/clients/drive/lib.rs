//! `onggi drive`: access to a user's drive from the terminal, through the drive API. This file defines the commands and
//! their flags. Each command is a function in one of the modules below.

// The `print!` and `println!` macros of this crate replace the standard ones.
#[macro_use]
extern crate onggi_cli_support;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Subcommand};
use client::DriveClient;
use futures::future::LocalBoxFuture;

mod account;
mod attributes;
mod client;
mod comments;
mod download;
mod entries;
mod hashed_file;
mod mail;
mod mail_link;
mod parallel_upload;
mod report;
mod rewind;
mod search;
mod second_factor;
mod session;
mod sharing;
mod ssh_keys;
mod sync;
mod transfers;
mod upload;

#[derive(Debug, Args)]
pub struct DriveArguments {
    /// Directory for the sign-in and the state of unfinished uploads [default: onggi-drive in the user's
    /// configuration directory]
    #[arg(long, global = true, value_name = "DIR", env = "ONGGI_DRIVE_HOME")]
    home: Option<PathBuf>,
    /// Print JSON instead of tables, and errors as one line of JSON on standard error
    #[arg(long, global = true)]
    pub json: bool,
    /// Work in a team space, or in a shared folder or file, named as `shared` lists it. All paths are relative to it
    #[arg(long = "in", global = true, value_name = "OWNER/FOLDER")]
    shared_folder: Option<String>,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Sign in to a drive
    Login(account::LoginArguments),
    /// List or change your second factors
    SecondFactor(second_factor::FactorArguments),
    /// List or change your public keys for SFTP
    SshKey(ssh_keys::SshKeyArguments),
    /// Request a mail with a link to set a new password
    ForgotPassword(account::UserAtServer),
    /// Use a mailed link: accept an invitation, set a new password or confirm an address
    UseLink(mail_link::LinkArguments),
    #[command(flatten)]
    SignedIn(SignedIn),
}

/// Commands that require a sign-in.
#[derive(Debug, Subcommand)]
enum SignedIn {
    /// Sign out and revoke the tokens
    Logout,
    /// Show the signed-in user and the used storage
    Account,
    /// Show or change your mail address, and which mail you get
    Mail(mail::MailArguments),
    /// List the contents of a folder
    Ls {
        #[arg(default_value = "/")]
        path: String,
        /// Also list the contents of all subfolders
        #[arg(short, long)]
        recursive: bool,
    },
    /// Search the contents of your files, and of the files that others share with you
    Search(search::SearchArguments),
    /// Upload files and folders
    Put(upload::PutArguments),
    /// Download a file or folder
    Get(download::GetArguments),
    /// Create a folder
    Mkdir { path: String },
    /// Move or rename a file or folder
    Mv(entries::RelocateArguments),
    /// Copy a file or folder
    Cp(entries::RelocateArguments),
    /// Give a folder to another user, with its history, links and members
    Give {
        path: String,
        /// User or team space that becomes the owner. A user must accept the folder, unless you are an admin. If you
        /// are only an editor of the space, the folder loses its links and members
        #[arg(long, value_name = "USER")]
        to: String,
    },
    /// List the folders that you are giving to others, and those that are offered to you
    Transfers,
    /// Accept a folder, by the ID that `transfers` shows
    Accept { transfer: String },
    /// Decline a folder, by the ID that `transfers` shows
    Decline { transfer: String },
    /// Cancel an offer or a running transfer, by the ID that `transfers` shows
    Cancel { transfer: String },
    /// Move a file or folder to the trash
    Rm { path: String },
    /// List the trash
    Trash,
    /// Restore an item from the trash, by the number that `trash` shows
    Undelete {
        item: String,
        /// Restore the item to this path instead of its previous one
        #[arg(long)]
        to: Option<String>,
    },
    /// List the revisions of a file
    Versions {
        path: String,
        #[arg(long, default_value_t = 20)]
        limit: u32,
    },
    /// Share a file or folder by link, or with another user or a team
    Share(sharing::ShareArguments),
    /// List your team spaces, and the folders and files that other users share with you
    Shared,
    /// Rename the team space that --in names; its bucket and its WebDAV folder keep their names
    RenameSpace { title: String },
    /// List the users and teams that a folder or file is shared with
    Members { path: String },
    /// List share links of a file or folder, or all of them
    Links { path: Option<String> },
    /// Revoke a link, by the ID that `links` shows, or stop sharing a folder with a user or a team
    Unshare {
        #[arg(value_name = "LINK|FOLDER")]
        shared: String,
        #[arg(long, value_name = "USER")]
        with: Option<String>,
        #[arg(long, value_name = "TEAM", conflicts_with = "with")]
        with_team: Option<String>,
    },
    /// Comment on a file, or edit a comment
    Comment(comments::CommentArguments),
    /// List the comments of a file
    Comments { path: String },
    /// List the newest comments that mention you
    Mentions {
        #[arg(long, default_value_t = 20)]
        limit: usize,
    },
    /// Delete a comment, by the number that `comments` shows
    Uncomment { path: String, number: String },
    /// Sync a local folder with a folder in the drive
    Sync(sync::SyncArguments),
    /// Restore a folder as it was at an earlier time
    Rewind(rewind::RewindArguments),
    /// Restore an earlier revision of a file
    Restore { path: String, rev: String },
}

#[inline(never)]
pub fn run(arguments: DriveArguments) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(execute(arguments))
}

async fn execute(arguments: DriveArguments) -> Result<()> {
    let DriveArguments { home, json, shared_folder, verb } = arguments;
    let home = account::home(home)?;
    let verb = match verb {
        Verb::Login(login) => return account::login(&home, login, json).await,
        Verb::SecondFactor(arguments) => return second_factor::run(&home, arguments, json).await,
        Verb::SshKey(arguments) => return ssh_keys::run(&home, arguments, json).await,
        Verb::ForgotPassword(target) => return mail_link::ask_for_link(&home, target, json).await,
        Verb::UseLink(arguments) => return mail_link::use_link(&home, arguments, json).await,
        Verb::SignedIn(verb) => verb,
    };
    let own = DriveClient::signed_in(&home)?;
    // A sync finds its folder itself, because the folder may be given to another owner.
    let is_sync = matches!(verb, SignedIn::Sync(_));
    let client = sharing::enter(&own, if is_sync { None } else { shared_folder.as_deref() }).await?;
    match verb {
        SignedIn::Logout => account::logout(&client, json).await,
        SignedIn::Account => account::show(&client, json).await,
        SignedIn::Mail(arguments) => mail::run(&own, arguments, json).await,
        SignedIn::Ls { path, recursive } => entries::list(&client, &path, recursive, json).await,
        SignedIn::Search(arguments) => search::search(&client, arguments, json).await,
        SignedIn::Put(put) => upload::put(&client, &home, put, json).await,
        SignedIn::Get(get) => download::get(&client, get, json).await,
        SignedIn::Mkdir { path } => entries::create_folder(&client, &path, json).await,
        SignedIn::Mv(arguments) => entries::relocate(&client, &own, arguments, json).await,
        SignedIn::Cp(arguments) => entries::copy(&client, &own, arguments, json).await,
        SignedIn::Give { path, to } => transfers::give(&client, &path, &to, json).await,
        SignedIn::Transfers => transfers::list(&client, json).await,
        SignedIn::Accept { transfer } => transfers::answer(&own, "accept", &transfer, json).await,
        SignedIn::Decline { transfer } => transfers::answer(&own, "decline", &transfer, json).await,
        SignedIn::Cancel { transfer } => transfers::answer(&own, "cancel", &transfer, json).await,
        SignedIn::Rm { path } => entries::delete(&client, &path, json).await,
        SignedIn::Trash => entries::trash(&client, json).await,
        SignedIn::Undelete { item, to } => entries::undelete(&client, &item, to, json).await,
        SignedIn::Versions { path, limit } => entries::list_revisions(&client, &path, limit, json).await,
        SignedIn::Rewind(arguments) => rewind::rewind(&client, arguments, json).await,
        SignedIn::Share(share) => sharing::share(&client, share, json).await,
        SignedIn::Links { path } => sharing::list_links(&client, path, json).await,
        SignedIn::Shared => sharing::shared(&own, json).await,
        SignedIn::RenameSpace { title } => sharing::rename_space(&client, &title, json).await,
        SignedIn::Members { path } => sharing::list_members(&client, &path, json).await,
        SignedIn::Unshare { shared, with_team: Some(team), .. } => {
            sharing::remove_team(&client, &shared, &team, json).await
        }
        SignedIn::Unshare { shared, with: None, .. } => sharing::revoke_link(&client, &shared, json).await,
        SignedIn::Unshare { shared, with: Some(user), .. } => {
            sharing::remove_member(&client, &shared, &user, json).await
        }
        SignedIn::Comment(arguments) => comments::write(&client, arguments, json).await,
        SignedIn::Comments { path } => comments::list(&client, &path, json).await,
        SignedIn::Mentions { limit } => comments::mentions(&client, limit, json).await,
        SignedIn::Uncomment { path, number } => comments::delete(&client, &path, &number, json).await,
        SignedIn::Sync(arguments) => sync::sync(own, shared_folder, arguments, json).await,
        SignedIn::Restore { path, rev } => entries::restore_revision(&client, &path, &rev, json).await,
    }
}
