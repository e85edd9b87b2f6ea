//! Decides which addresses we may call on behalf of a user.
//!
//! Only public addresses and networks that the operator has allowed are permitted. All other
//! addresses belong to this machine or to neighbours that trust it. Cloud providers, for example,
//! serve the machine's credentials at a link-local address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// An IP network such as `10.0.0.0/8`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    address: IpAddr,
    prefix_len: u8,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("must be a network such as 10.0.0.0/8 or fd00::/8")]
pub struct ParseNetworkError;

impl Network {
    pub const LOOPBACK: [Self; 2] = [v4([127, 0, 0, 0], 8), v6([0, 0, 0, 0, 0, 0, 0, 1], 128)];
    /// The private ranges of RFC 1918, 6598 and 4193.
    pub const PRIVATE: [Self; 5] = [
        v4([10, 0, 0, 0], 8),
        v4([100, 64, 0, 0], 10),
        v4([172, 16, 0, 0], 12),
        v4([192, 168, 0, 0], 16),
        v6([0xfc00, 0, 0, 0, 0, 0, 0, 0], 7),
    ];

    fn contains(&self, address: IpAddr) -> bool {
        let (network, address, n_bits) = match (self.address, address) {
            (IpAddr::V4(network), IpAddr::V4(address)) => {
                (u128::from(network.to_bits()), u128::from(address.to_bits()), 32)
            }
            (IpAddr::V6(network), IpAddr::V6(address)) => {
                (network.to_bits(), address.to_bits(), 128)
            }
            _ => return false,
        };
        // A zero-length prefix matches everything and would overflow the shift.
        self.prefix_len == 0 || (network ^ address) >> (n_bits - u32::from(self.prefix_len)) == 0
    }
}

impl FromStr for Network {
    type Err = ParseNetworkError;

    fn from_str(text: &str) -> Result<Self, ParseNetworkError> {
        let (address, prefix_len) = text.split_once('/').ok_or(ParseNetworkError)?;
        let address: IpAddr = address.parse().map_err(|_| ParseNetworkError)?;
        let prefix_len = prefix_len.parse().map_err(|_| ParseNetworkError)?;
        let n_bits = if address.is_ipv4() { 32 } else { 128 };
        if prefix_len > n_bits { Err(ParseNetworkError) } else { Ok(Self { address, prefix_len }) }
    }
}

const fn v4([a, b, c, d]: [u8; 4], prefix_len: u8) -> Network {
    Network { address: IpAddr::V4(Ipv4Addr::new(a, b, c, d)), prefix_len }
}

const fn v6([a, b, c, d, e, f, g, h]: [u16; 8], prefix_len: u8) -> Network {
    Network { address: IpAddr::V6(Ipv6Addr::new(a, b, c, d, e, f, g, h)), prefix_len }
}

/// The non-public IPv4 ranges, from IANA's special-purpose address registry.
const INTERNAL_V4: [Network; 15] = [
    v4([0, 0, 0, 0], 8),
    v4([10, 0, 0, 0], 8),
    // Carrier-grade NAT, also used by VPNs and cloud networks.
    v4([100, 64, 0, 0], 10),
    v4([127, 0, 0, 0], 8),
    v4([169, 254, 0, 0], 16),
    v4([172, 16, 0, 0], 12),
    v4([192, 0, 0, 0], 24),
    v4([192, 0, 2, 0], 24),
    v4([192, 88, 99, 0], 24),
    v4([192, 168, 0, 0], 16),
    v4([198, 18, 0, 0], 15),
    v4([198, 51, 100, 0], 24),
    v4([203, 0, 113, 0], 24),
    // Multicast, then reserved addresses and broadcast.
    v4([224, 0, 0, 0], 4),
    v4([240, 0, 0, 0], 4),
];

/// The global unicast range. No other IPv6 addresses are public.
const GLOBAL_V6: Network = v6([0x2000, 0, 0, 0, 0, 0, 0, 0], 3);
/// The non-public parts of [`GLOBAL_V6`]: protocol assignments (including Teredo), documentation
/// ranges, and 6to4, which embeds an IPv4 address.
const INTERNAL_V6: [Network; 4] = [
    v6([0x2001, 0, 0, 0, 0, 0, 0, 0], 23),
    v6([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0], 32),
    v6([0x2002, 0, 0, 0, 0, 0, 0, 0], 16),
    v6([0x3fff, 0, 0, 0, 0, 0, 0, 0], 20),
];
/// The NAT64 prefix. The last four bytes of such an address are the IPv4 destination.
const NAT64: Network = v6([0x64, 0xff9b, 0, 0, 0, 0, 0, 0], 96);

/// Returns whether a user's webhook may use this address. `allowed` lists the operator's
/// exceptions.
pub fn is_allowed(address: IpAddr, allowed: &[Network]) -> bool {
    let address = match address.to_canonical() {
        IpAddr::V6(v6) if NAT64.contains(v6.into()) => {
            let destination = Ipv4Addr::from_bits(v6.to_bits() as u32);
            if destination.is_loopback() {
                // This is the gateway's loopback address, not ours.
                return false;
            }
            destination.into()
        }
        other => other,
    };
    let is_in = |networks: &[Network]| networks.iter().any(|network| network.contains(address));
    let is_global = match address {
        IpAddr::V4(_) => !is_in(&INTERNAL_V4),
        IpAddr::V6(_) => GLOBAL_V6.contains(address) && !is_in(&INTERNAL_V6),
    };
    is_global || is_in(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_only_public_and_listed_addresses() {
        let allowed: Vec<Network> = ["10.1.0.0/16", "fd00:1::/32", "192.168.1.1/32"]
            .map(|text| text.parse().expect("valid network"))
            .into();
        for (address, by_default, with_exceptions) in [
            ("8.8.8.8", true, true),
            ("172.32.0.1", true, true),
            ("100.128.0.1", true, true),
            ("223.255.255.255", true, true),
            ("2606:4700::1111", true, true),
            ("2a00:1450::1", true, true),
            ("::ffff:8.8.8.8", true, true),
            ("64:ff9b::8.8.8.8", true, true),
            ("10.1.2.3", false, true),
            ("::ffff:10.1.2.3", false, true),
            ("64:ff9b::10.1.2.3", false, true),
            ("fd00:1::1", false, true),
            ("192.168.1.1", false, true),
            ("192.168.1.2", false, false),
            ("10.2.0.1", false, false),
            ("0.0.0.0", false, false),
            ("0.1.2.3", false, false),
            ("100.64.0.1", false, false),
            ("100.127.255.255", false, false),
            ("127.0.0.1", false, false),
            ("127.255.0.1", false, false),
            ("169.254.169.254", false, false),
            ("172.16.0.1", false, false),
            ("172.31.255.255", false, false),
            ("192.0.0.170", false, false),
            ("192.0.2.1", false, false),
            ("198.19.0.1", false, false),
            ("224.0.0.1", false, false),
            ("240.0.0.1", false, false),
            ("255.255.255.255", false, false),
            ("::", false, false),
            ("::1", false, false),
            ("::127.0.0.1", false, false),
            ("::ffff:127.0.0.1", false, false),
            ("::ffff:169.254.169.254", false, false),
            ("64:ff9b::127.0.0.1", false, false),
            ("64:ff9b:1::8.8.8.8", false, false),
            ("100::1", false, false),
            ("2001::1", false, false),
            ("2001:db8::1", false, false),
            ("2002:7f00:1::1", false, false),
            ("fc00::1", false, false),
            ("fd00:ec2::254", false, false),
            ("fe80::1", false, false),
            ("fec0::1", false, false),
            ("ff02::1", false, false),
        ] {
            let parsed: IpAddr = address.parse().expect("valid address");
            let got = (is_allowed(parsed, &[]), is_allowed(parsed, &allowed));
            assert_eq!(got, (by_default, with_exceptions), "{address}");
        }
        for (address, want) in
            [("127.9.9.9", true), ("::1", true), ("64:ff9b::127.0.0.1", false), ("10.1.2.3", false)]
        {
            let parsed = address.parse().expect("valid address");
            assert_eq!(is_allowed(parsed, &Network::LOOPBACK), want, "{address}");
        }
    }

    #[test]
    fn parses_networks() {
        let all: Network = "0.0.0.0/0".parse().expect("valid network");
        assert!(is_allowed(Ipv4Addr::LOCALHOST.into(), &[all]));
        assert!(!is_allowed(Ipv6Addr::LOCALHOST.into(), &[all]));
        for text in ["10.0.0.0", "10.0.0.0/33", "::/129", "10.0.0/8", "a/8", "10.0.0.0/-1", ""] {
            assert_eq!(text.parse::<Network>(), Err(ParseNetworkError), "{text}");
        }
    }
}
