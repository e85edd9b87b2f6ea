//! Determines the addresses and URLs that this server advertises to clients.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use fp_net::dial::Network;
use http::Uri;

use crate::options::Options;

/// The URLs of this shard, without a trailing slash.
#[derive(Clone, Debug)]
pub struct Urls {
    /// `host:port` for clients.
    pub external_address: String,
    pub base: String,
    pub external: String,
    pub virtual_workspace: String,
}

/// Returns the host that clients use: `--external-hostname`, the bind address, or this machine's
/// address, in that order.
pub fn external_host(options: &Options) -> String {
    match &options.external_hostname {
        Some(name) => name.clone(),
        None if options.bind.is_unspecified() => default_route_address().to_string(),
        None => options.bind.to_string(),
    }
}

/// Returns the address of the interface with the default route, or loopback if there is none.
/// Connecting a UDP socket selects the interface without sending anything.
fn default_route_address() -> IpAddr {
    let probe = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        // TEST-NET-1 is never assigned to a real host.
        socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9)).ok()?;
        Some(socket.local_addr().ok()?.ip())
    };
    probe().filter(|a| !a.is_unspecified()).unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// Returns the names that the self-signed certificate is valid for.
pub fn certificate_names(host: &str) -> Vec<String> {
    let mut names = vec![host.to_owned()];
    for name in [
        "localhost",
        "127.0.0.1",
        "::1",
        "kubernetes",
        "kubernetes.default",
        "kubernetes.default.svc",
    ] {
        if name != host {
            names.push(name.to_owned());
        }
    }
    names
}

/// Builds the shard's URLs once the port is known.
pub fn urls(options: &Options, host: &str, bound: SocketAddr) -> Urls {
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let external_address = format!("{host}:{}", options.external_port.unwrap_or(bound.port()));
    let base =
        options.shard_base_url.clone().unwrap_or_else(|| format!("https://{external_address}"));
    let or_base = |url: &Option<String>| url.clone().unwrap_or_else(|| base.clone());
    Urls {
        external: or_base(&options.shard_external_url),
        virtual_workspace: or_base(&options.shard_virtual_workspace_url),
        external_address,
        base,
    }
}

/// Returns the internal networks in which users' webhooks may be called.
///
/// These are the networks that the operator allows, plus loopback if the server is only reachable
/// locally, as on a laptop. A server behind a front also binds to loopback, so its URLs are checked
/// as well.
pub fn outbound_networks(options: &Options, urls: &Urls) -> Vec<Network> {
    let mut networks = options.outbound_networks.clone();
    if options.bind.is_loopback() && is_local(&urls.external) && is_local(&urls.base) {
        networks.extend(Network::LOOPBACK);
    }
    networks
}

/// Returns whether a URL points to the local machine.
fn is_local(url: &str) -> bool {
    let url = url.parse::<Uri>().ok();
    let host = url.as_ref().and_then(Uri::host).unwrap_or_default();
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.is_loopback(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::{Args, command};

    #[test]
    fn external_hostname_may_have_a_port() {
        let url = |name: &str| {
            let flags = ["start", "--external-hostname", name];
            let matches = command().try_get_matches_from(flags).expect("flags");
            let (options, _) = Options::from_flags(&Args(&matches)).ok()?;
            Some(urls(&options, &external_host(&options), SocketAddr::new(options.bind, 1)).base)
        };
        for (name, expected) in [
            ("kcp.test", Some("https://kcp.test:1")),
            ("kcp.test:443", Some("https://kcp.test:443")),
            ("::1", Some("https://[::1]:1")),
            ("[::1]:2", Some("https://[::1]:2")),
            ("https://kcp.test", None),
            ("kcp.test:99999", None),
            ("a,b", None),
        ] {
            assert_eq!(url(name).as_deref(), expected, "{name}");
        }
    }

    #[test]
    fn allows_loopback_only_for_local_servers() {
        let n_allowed = |flags: &[&str]| {
            let flags = std::iter::once(&"start").chain(flags);
            let matches = command().try_get_matches_from(flags).expect("flags");
            let (options, _) = Options::from_flags(&Args(&matches)).expect("options");
            let bound = SocketAddr::new(options.bind, 6443);
            let urls = urls(&options, &external_host(&options), bound);
            outbound_networks(&options, &urls).len()
        };
        assert_eq!(n_allowed(&["--bind-address=127.0.0.1"]), 2);
        assert_eq!(n_allowed(&["--bind-address=::1", "--external-hostname=localhost"]), 2);
        assert_eq!(n_allowed(&["--bind-address=0.0.0.0", "--external-hostname=localhost"]), 0);
        assert_eq!(n_allowed(&["--bind-address=127.0.0.1", "--external-hostname=kcp.test"]), 0);
        for flag in ["--shard-base-url=https://10.0.0.1", "--shard-external-url=https://kcp.test:1"]
        {
            assert_eq!(n_allowed(&["--bind-address=127.0.0.1", flag]), 0, "{flag}");
        }
        let flag = "--outbound-allowed-networks=10.0.0.0/8,fd00::/8";
        assert_eq!(n_allowed(&["--bind-address=0.0.0.0", "--external-hostname=kcp.test", flag]), 2);
    }
}
