//! Settings of the S3 listener and of the requests that the S3 API accepts.

use std::net::SocketAddr;
use std::time::Duration;

use onggi_metadata::object::opaque::ETagMode;

use crate::section::section;
use crate::setting::Setting;

section! {
    /// The S3 API.
    S3Config in "s3" {
        /// Address for connections from S3 clients.
        listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9000)), flag "--s3-listen";
        /// Serve HTTPS instead of plain HTTP, with the certificate of `[tls]`.
        tls: bool = false, flag "--tls";
        /// Allow plain HTTP on an address other than loopback, for a machine behind a proxy that terminates TLS.
        plain_http: bool = false;
        /// Expect connections from `gateway.trusted_proxies` to start with a PROXY protocol header (version 1 or 2),
        /// as TCP load balancers send it.
        proxy_protocol: bool = false;
        /// Domains for virtual-hosted-style requests, whose host name is `BUCKET.DOMAIN`. Path-style requests always
        /// work.
        domains: Vec<String> = Vec::new();
        /// Domains of static websites: `BUCKET.DOMAIN`, or `DOMAIN` for the bucket of this name.
        website_domains: Vec<String> = Vec::new();
        /// Region that requests must be signed for and that GetBucketLocation returns. If empty, any region is
        /// accepted.
        region: String = String::new(), flag "--region";
        /// URL at which external clients reach the S3 API, like `https://s3.example`. It is used in presigned URLs of
        /// the drive. If empty, these use the host name by which the client reached the drive, and the port of
        /// `listen`.
        public_url: String = String::new();
        /// Accept Signature Version 2 in presigned URLs and browser forms, where boto3 still uses it by default.
        sigv2: bool = true;
        /// Accept Signature Version 2 in headers, too. It signs neither the body nor most parameters.
        sigv2_headers: bool = false;
        /// Origins whose pages may call buckets that have no CORS rules. Each may contain one `*`.
        cors_origins: Vec<String> = Vec::new();
        /// New buckets accept access control lists, as `x-amz-acl: public-read` on an upload. If off, they start with
        /// the object ownership `BucketOwnerEnforced`, under which these requests fail.
        acls: bool = true;
        /// If off, new buckets start with `IgnorePublicAcls`, so that only their policy can make them public.
        public_acls: bool = true;
        /// A key that is denied `s3:ListAllMyBuckets` gets the buckets that it may list, instead of an error.
        always_list_buckets: bool = false;
        /// The [ETags](../s3/etags.md) of new objects: `md5`, or `opaque` to save the time for MD5 when the client
        /// sends no `Content-MD5`. A bucket can have its own setting.
        etag: ETagMode = ETagMode::Md5;
        /// How long the access log entries of buckets are collected before they are delivered.
        access_log_delay: Duration = Duration::from_secs(300);
        /// For tests only: the length of a day for lifecycle rules, from `1s` to `1d`. Rules keep the length that was
        /// set when they were put.
        lifecycle_day: Duration = Duration::from_secs(24 * 60 * 60);
    }
    problems: |s3| {
        let exposed = !s3.tls && !s3.plain_http && !s3.listen.ip().is_loopback();
        let mut problems = Vec::new();
        if exposed {
            problems.push(format!(
                "`s3.listen` is {}, which other machines can reach, but TLS is off: set `s3.tls = true` (--tls), or \
                 `s3.plain_http = true` if a proxy terminates TLS",
                s3.listen
            ));
        }
        if let Some(domain) = s3.website_domains.iter().find(|domain| s3.domains.contains(domain)) {
            problems.push(format!("`{domain}` is in `s3.domains` and in `s3.website_domains`: websites need another domain"));
        }
        if !(Duration::from_secs(1)..=Self::default().lifecycle_day).contains(&s3.lifecycle_day) {
            problems.push("`s3.lifecycle_day` must be from 1s to 1d".into());
        }
        problems
    }
}

impl Setting for ETagMode {
    fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "md5" => Ok(Self::Md5),
            "opaque" => Ok(Self::Opaque),
            _ => Err("expected `md5` or `opaque`".into()),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Md5 => "md5",
            Self::Opaque => "opaque",
        }
        .into()
    }
}
