//! Settings of the web listener, which serves the web page, the drive and admin APIs, health checks and metrics.

use std::net::SocketAddr;

use crate::section::section;
use crate::setting::Origin;

section! {
    /// The web page, the drive and admin APIs, `/healthz`, `/readyz` and `/metrics`. Served over HTTPS.
    WebConfig in "web" {
        /// Address for connections from browsers, operators and monitoring systems.
        listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9001)), flag "--web-listen";
        /// Also accept plain HTTP on this port, for buckets and administration. Drives still need HTTPS.
        plain_http: bool = false;
        /// Expect connections from `gateway.trusted_proxies` to start with a PROXY protocol header (version 1 or 2),
        /// as TCP load balancers send it.
        proxy_protocol: bool = false;
        /// Redirect URIs to which browsers may be sent with an authorization code. They must match exactly; loopback
        /// addresses are always allowed.
        redirect_uris: Vec<String> = Vec::new();
        /// Origins, like `https://app.example`, whose pages may call the drive API from a browser. They need an
        /// access token, because cookies are not accepted from them.
        origins: Vec<Origin> = Vec::new();
    }
}
