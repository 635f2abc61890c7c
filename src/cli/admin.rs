//! `onggi admin`: the connection options that all admin commands share, and the dispatch to their modules.

use clap::{Args, Subcommand};

use crate::cli::{
    apply, bucket, clock, cluster, encryption_key, group, key, ldap, limit, lost, mail, master_key, minio_rights, node,
    notification_target, plan, region, remote, scrub, space, status, team, tier, token, trace, user,
};
use onggi_cli_support::connection::ConnectionArguments;
use onggi_cli_support::https::{AdminClient, working_data_dir};
use onggi_cli_support::output;
use onggi_config::tls::authority_path;

#[derive(Debug, Args)]
pub struct AdminArguments {
    #[command(flatten)]
    pub connection: ConnectionArguments,
    #[command(subcommand)]
    noun: Noun,
}

#[derive(Debug, Subcommand)]
enum Noun {
    /// Manage users
    #[command(subcommand)]
    User(user::UserCommand),
    /// Manage teams and their members
    #[command(subcommand)]
    Team(team::TeamCommand),
    /// Manage team spaces, which are drives that belong to no person
    #[command(subcommand)]
    Space(space::SpaceCommand),
    /// Manage the access keys of users
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Test the LDAP directory
    #[command(subcommand)]
    Ldap(ldap::LdapCommand),
    /// Manage the named keys that encrypt objects (SSE-KMS)
    #[command(subcommand)]
    EncryptionKey(encryption_key::EncryptionKeyCommand),
    /// Manage the buckets of all users
    #[command(subcommand)]
    Bucket(bucket::BucketCommand),
    /// Create and update the users, teams, keys and buckets that a file declares
    Apply(apply::ApplyArguments),
    /// List the limits on requests and bytes per second. To set a limit, use `user limit`, `key limit` or `bucket
    /// limit`
    Limits,
    /// Copy buckets with all versions from another S3 store or from MinIO's directories. Repeat the command until you
    /// switch over
    Import(onggi_import::ImportArguments),
    /// Delete MinIO's files to free their space after Onggi has taken over their data. MinIO cannot be used afterwards
    RemoveMinioFiles(onggi_minio::RemoveArguments),
    /// Show how the rights of a store that an earlier release ran differ from MinIO's, and adopt MinIO's
    AdoptMinioRights(minio_rights::AdoptArguments),
    /// Back up everything to a folder or an S3 store, and restore it into a new cluster
    #[command(subcommand)]
    Backup(onggi_backup::BackupCommand),
    /// List the data that cannot be read after disks were lost, and declare it lost
    #[command(subcommand)]
    Lost(lost::LostCommand),
    /// Show the requests of all machines as they finish
    Trace(trace::TraceArguments),
    /// Show the state of the cluster
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Show the usable space, what may fail and the time of a rebuild, for a new cluster or for a change to the running
    /// one. It changes nothing
    Plan(plan::PlanArguments),
    /// List and split Raft groups, each of which stores the metadata of a range of users
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Manage the disks and machines of the cluster
    #[command(subcommand, visible_alias = "disk")]
    Node(node::NodeCommand),
    /// Manage the tokens that let new machines join the cluster
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Manage regions: other clusters that buckets and drives are replicated to
    #[command(subcommand)]
    Region(region::RegionCommand),
    /// Manage remotes: buckets of other S3 stores that serve as mirrors, sources and tiers
    #[command(subcommand)]
    Remote(remote::RemoteCommand),
    /// Manage tiers: where the objects of each storage class lie
    #[command(subcommand)]
    Tier(tier::TierCommand),
    /// Manage the webhooks and brokers that receive bucket notifications
    #[command(subcommand)]
    NotificationTarget(notification_target::NotificationTargetCommand),
    /// Invite people, set their mail addresses, and check that mail is sent
    #[command(subcommand)]
    Mail(mail::MailCommand),
    /// Show the status of a machine and its disks
    Status,
    /// Verify all data on a machine's disks, to find damage early
    #[command(subcommand)]
    Scrub(scrub::ScrubCommand),
    /// Change the master key
    #[command(subcommand)]
    MasterKey(master_key::MasterKeyCommand),
    /// Confirm the machine's clock after a jump
    #[command(subcommand)]
    Clock(clock::ClockCommand),
    /// Print the path of the local certificate authority
    Ca,
}

pub async fn run(arguments: AdminArguments) -> anyhow::Result<()> {
    let AdminArguments { mut connection, noun } = arguments;
    connection.data_dir = working_data_dir(connection.data_dir);
    if matches!(noun, Noun::Ca) {
        return print_ca(&connection);
    }
    let noun = match noun {
        // These commands run before the client is created, because they do not all need a cluster.
        Noun::Backup(command) => return onggi_backup::run(&connection, command).await,
        Noun::RemoveMinioFiles(arguments) => return onggi_minio::remove_files(&arguments, connection.json),
        Noun::Plan(arguments) => return plan::run(&connection, arguments).await,
        noun => noun,
    };
    let client = AdminClient::new(&connection)?;
    let json = connection.json;
    match noun {
        Noun::User(command) => user::run(&client, command, json).await,
        Noun::Team(command) => team::run(&client, command, json).await,
        Noun::Space(command) => space::run(&client, command, json).await,
        Noun::Key(command) => key::run(&client, command, json).await,
        Noun::Ldap(command) => ldap::run(&client, command, json).await,
        Noun::EncryptionKey(command) => encryption_key::run(&client, command, json).await,
        Noun::Bucket(command) => bucket::run(&client, command, json).await,
        Noun::Apply(arguments) => apply::run(&client, arguments, json).await,
        Noun::Limits => limit::list(&client, json).await,
        Noun::Import(arguments) => onggi_import::run(&client, &connection, arguments, onggi_minio::secrets).await,
        Noun::AdoptMinioRights(arguments) => minio_rights::run(&client, arguments, json).await,
        Noun::Cluster(command) => cluster::run(&client, command, json).await,
        Noun::Group(command) => group::run(&client, command, json).await,
        Noun::Lost(command) => lost::run(&client, command, json).await,
        Noun::Node(command) => node::run(&client, command, json).await,
        Noun::Token(command) => token::run(&client, command, json).await,
        Noun::Region(command) => region::run(&client, command, json).await,
        Noun::Remote(command) => remote::run(&client, command, json).await,
        Noun::Tier(command) => tier::run(&client, command, json).await,
        Noun::NotificationTarget(command) => notification_target::run(&client, command, json).await,
        Noun::Mail(command) => mail::run(&client, &connection.endpoint, command, json).await,
        Noun::Status => status::run(&client, json).await,
        Noun::Scrub(command) => scrub::run(&client, command, json).await,
        Noun::MasterKey(command) => master_key::run(&client, command, json).await,
        Noun::Clock(command) => clock::run(&client, command, json).await,
        Noun::Trace(arguments) => trace::run(&client, arguments, json).await,
        Noun::Ca | Noun::Backup(_) | Noun::RemoveMinioFiles(_) | Noun::Plan(_) => Ok(()),
    }
}

/// `onggi admin ca`: prints the path of the certificate that clients of this node must trust.
fn print_ca(connection: &ConnectionArguments) -> anyhow::Result<()> {
    let path = authority_path(&connection.data_dir);
    let path = std::path::absolute(&path).unwrap_or(path);
    anyhow::ensure!(
        path.exists(),
        "{} does not exist: start the server once, or set --data-dir to its data directory",
        path.display()
    );
    if connection.json {
        output::print_json(&serde_json::json!({ "ca": path }))
    } else {
        println!("{}", path.display());
        Ok(())
    }
}
