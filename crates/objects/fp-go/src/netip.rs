//! Parses IP addresses and prefixes with the same rules and error messages as Go's `net/netip`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::quote;

/// Parses an address and returns it with its IPv6 zone, which may be empty.
pub fn parse_addr(text: &str) -> Result<(IpAddr, &str), String> {
    let error = |msg: &str| Err(format!("ParseAddr({}): {msg}", quote(text)));
    match text.bytes().find(|b| matches!(b, b'.' | b':' | b'%')) {
        Some(b'.') => {
            let octets = parse_octets(text).map_err(|reason| reason.into_message(text))?;
            Ok((Ipv4Addr::from(octets).into(), ""))
        }
        Some(b':') => {
            let (address, zone) = match text.split_once('%') {
                Some((_, "")) => return error("zone must be a non-empty string"),
                Some(parts) => parts,
                None => (text, ""),
            };
            let bytes = parse_v6(address).map_err(|reason| reason.into_message(text))?;
            Ok((Ipv6Addr::from(bytes).into(), zone))
        }
        Some(_) => error("missing IPv6 address"),
        None => error("unable to parse IP"),
    }
}

/// An address parse error. `at` is the remaining input, or empty if Go does not report it.
struct ParseAddrError<'a> {
    msg: &'static str,
    at: &'a str,
}

impl ParseAddrError<'_> {
    fn into_message(self, input: &str) -> String {
        let at =
            if self.at.is_empty() { String::new() } else { format!(" (at {})", quote(self.at)) };
        format!("ParseAddr({}): {}{at}", quote(input), self.msg)
    }
}

fn parse_octets(text: &str) -> Result<[u8; 4], ParseAddrError<'_>> {
    let error = |msg, at| Err(ParseAddrError { msg, at });
    let mut octets = [0; 4];
    let (mut value, mut n_digits, mut octet) = (0_u32, 0, 0);
    for (i, c) in text.char_indices() {
        match c {
            '0'..='9' => {
                if n_digits == 1 && value == 0 {
                    return error("IPv4 field has octet with leading zero", "");
                }
                value = value * 10 + (c as u32 - '0' as u32);
                n_digits += 1;
                if value > 255 {
                    return error("IPv4 field has value >255", "");
                }
            }
            '.' => {
                if n_digits == 0 || i == text.len() - 1 {
                    return error("IPv4 field must have at least one digit", &text[i..]);
                }
                if octet == 3 {
                    return error("IPv4 address too long", "");
                }
                octets[octet] = value as u8;
                octet += 1;
                (value, n_digits) = (0, 0);
            }
            _ => return error("unexpected character", &text[i..]),
        }
    }
    if octet < 3 {
        return error("IPv4 address too short", "");
    }
    octets[3] = value as u8;
    Ok(octets)
}

fn parse_v6(text: &str) -> Result<[u8; 16], ParseAddrError<'_>> {
    let error = |msg, at| Err(ParseAddrError { msg, at });
    let mut bytes = [0; 16];
    let mut ellipsis = None;
    let mut rest = text;
    if let Some(after) = rest.strip_prefix("::") {
        ellipsis = Some(0);
        rest = after;
        if rest.is_empty() {
            return Ok(bytes);
        }
    }
    let mut n = 0;
    while n < 16 {
        let digits = rest.bytes().take_while(u8::is_ascii_hexdigit).count();
        if digits > 4 {
            return error("each group must have 4 or less digits", rest);
        }
        if digits == 0 {
            return error("each colon-separated field must have at least one digit", rest);
        }
        if rest[digits..].starts_with('.') {
            if ellipsis.is_none() && n != 12 {
                let msg = "embedded IPv4 address must replace the final 2 fields of the address";
                return error(msg, rest);
            }
            if n + 4 > 16 {
                let msg = "too many hex fields to fit an embedded IPv4 at the end of the address";
                return error(msg, rest);
            }
            bytes[n..n + 4].copy_from_slice(&parse_octets(rest)?);
            rest = "";
            n += 4;
            break;
        }
        let group = u16::from_str_radix(&rest[..digits], 16).unwrap_or_default();
        bytes[n..n + 2].copy_from_slice(&group.to_be_bytes());
        n += 2;
        rest = &rest[digits..];
        if rest.is_empty() {
            break;
        }
        let Some(after) = rest.strip_prefix(':') else {
            return error("unexpected character, want colon", rest);
        };
        if after.is_empty() {
            return error("colon must be followed by more characters", rest);
        }
        rest = after;
        if let Some(after) = rest.strip_prefix(':') {
            if ellipsis.is_some() {
                return error("multiple :: in address", rest);
            }
            ellipsis = Some(n);
            rest = after;
            if rest.is_empty() {
                break;
            }
        }
    }
    if !rest.is_empty() {
        return error("trailing garbage after address", rest);
    }
    match ellipsis {
        Some(_) if n == 16 => error("the :: must expand to at least one field of zeros", ""),
        Some(at) => {
            bytes.copy_within(at..n, 16 - (n - at));
            bytes[at..16 - (n - at)].fill(0);
            Ok(bytes)
        }
        None if n < 16 => error("address string too short", ""),
        None => Ok(bytes),
    }
}

/// An address and a prefix length. Equality compares the whole address, including the host bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prefix {
    pub addr: IpAddr,
    pub bits: u8,
}

/// Parses a prefix such as `10.0.0.0/8`.
pub fn parse_prefix(text: &str) -> Result<Prefix, String> {
    let error = |msg: String| Err(format!("netip.ParsePrefix({}): {msg}", quote(text)));
    let Some((address, bits)) = text.rsplit_once('/') else { return error("no '/'".into()) };
    let (addr, zone) = match parse_addr(address) {
        Ok(found) => found,
        Err(reason) => return error(reason),
    };
    if !zone.is_empty() {
        return error("IPv6 zones cannot be present in a prefix".into());
    }
    let bad = || error(format!("bad bits after slash: {}", quote(bits)));
    if bits.is_empty()
        || !bits.bytes().all(|b| b.is_ascii_digit())
        || (bits.len() > 1 && bits.starts_with('0'))
        || bits.parse::<i64>().is_err()
    {
        // Go also rejects a sign, with or without digits after it.
        return bad();
    }
    match bits.parse::<u8>() {
        Ok(bits) if bits <= max_bits(addr) => Ok(Prefix { addr, bits }),
        _ => error("prefix length out of range".into()),
    }
}

fn max_bits(addr: IpAddr) -> u8 {
    if addr.is_ipv4() { 32 } else { 128 }
}

fn mask(addr: IpAddr, bits: u8) -> IpAddr {
    match addr {
        IpAddr::V4(a) => {
            let mask = u32::MAX.checked_shl(32 - u32::from(bits)).unwrap_or(0);
            Ipv4Addr::from_bits(a.to_bits() & mask).into()
        }
        IpAddr::V6(a) => {
            let mask = u128::MAX.checked_shl(128 - u32::from(bits)).unwrap_or(0);
            Ipv6Addr::from_bits(a.to_bits() & mask).into()
        }
    }
}

impl Prefix {
    /// Returns the prefix with its host bits cleared.
    #[must_use]
    pub fn masked(self) -> Self {
        Self { addr: mask(self.addr, self.bits), bits: self.bits }
    }

    /// Returns whether the prefix contains `addr`. Addresses of the other IP family never match.
    pub fn contains(self, addr: IpAddr) -> bool {
        addr.is_ipv4() == self.addr.is_ipv4() && mask(addr, self.bits) == self.masked().addr
    }

    /// Returns whether the prefix contains every address in `other`.
    pub fn covers(self, other: Self) -> bool {
        self.bits <= other.bits && self.contains(other.addr)
    }
}

impl std::fmt::Display for Prefix {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.addr, self.bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_addresses_like_go() {
        for (text, want) in [
            ("192.168.0.1", "192.168.0.1"),
            ("2001:DB8::68", "2001:db8::68"),
            ("::", "::"),
            ("1::", "1::"),
            ("::ffff:1.2.3.4", "::ffff:1.2.3.4"),
            ("64:ff9b::1.2.3.4", "64:ff9b::102:304"),
            ("fe80::1%eth0", "fe80::1 zone eth0"),
            ("", "ParseAddr(\"\"): unable to parse IP"),
            ("%eth0", "ParseAddr(\"%eth0\"): missing IPv6 address"),
            ("1.2.3", "ParseAddr(\"1.2.3\"): IPv4 address too short"),
            ("1.2.3.4.5", "ParseAddr(\"1.2.3.4.5\"): IPv4 address too long"),
            ("01.2.3.4", "ParseAddr(\"01.2.3.4\"): IPv4 field has octet with leading zero"),
            ("256.2.3.4", "ParseAddr(\"256.2.3.4\"): IPv4 field has value >255"),
            (
                "1..3.4",
                "ParseAddr(\"1..3.4\"): IPv4 field must have at least one digit (at \".3.4\")",
            ),
            ("1.2.3.", "ParseAddr(\"1.2.3.\"): IPv4 field must have at least one digit (at \".\")"),
            ("1.2.3.x", "ParseAddr(\"1.2.3.x\"): unexpected character (at \"x\")"),
            ("1:2", "ParseAddr(\"1:2\"): address string too short"),
            ("::1::", "ParseAddr(\"::1::\"): multiple :: in address (at \":\")"),
            (
                "12345::",
                "ParseAddr(\"12345::\"): each group must have 4 or less digits (at \"12345::\")",
            ),
            (
                "1:2:3:4:5:6:7:8::",
                "ParseAddr(\"1:2:3:4:5:6:7:8::\"): the :: must expand to at least one field of zeros",
            ),
            (
                "1:2:3:4:5:6:7:8:9",
                "ParseAddr(\"1:2:3:4:5:6:7:8:9\"): trailing garbage after address (at \"9\")",
            ),
            (
                "::x",
                "ParseAddr(\"::x\"): each colon-separated field must have at least one digit (at \"x\")",
            ),
            ("1:", "ParseAddr(\"1:\"): colon must be followed by more characters (at \":\")"),
            ("fe80::%", "ParseAddr(\"fe80::%\"): zone must be a non-empty string"),
        ] {
            let got = match parse_addr(text) {
                Ok((addr, "")) => addr.to_string(),
                Ok((addr, zone)) => format!("{addr} zone {zone}"),
                Err(reason) => reason,
            };
            assert_eq!(got, want);
        }
    }

    #[test]
    fn parses_prefixes_like_go() {
        let error = |text: &str, reason: &str| format!("netip.ParsePrefix({text:?}): {reason}");
        for (text, want) in [
            ("192.168.3.1/24", "192.168.3.0/24".to_owned()),
            ("2001:db8::1/32", "2001:db8::/32".to_owned()),
            ("10.1.2.3/0", "0.0.0.0/0".to_owned()),
            ("::1/128", "::1/128".to_owned()),
            ("10.0.0.0", error("10.0.0.0", "no '/'")),
            ("10.0.0.0/33", error("10.0.0.0/33", "prefix length out of range")),
            ("10.0.0.0/+3", error("10.0.0.0/+3", "bad bits after slash: \"+3\"")),
            ("10.0.0.0/03", error("10.0.0.0/03", "bad bits after slash: \"03\"")),
            ("fe80::1%a/64", error("fe80::1%a/64", "IPv6 zones cannot be present in a prefix")),
        ] {
            let got = parse_prefix(text).map_or_else(|reason| reason, |p| p.masked().to_string());
            assert_eq!(got, want);
        }
        let p = |text| parse_prefix(text).expect("a prefix");
        assert!(p("10.0.0.0/8").covers(p("10.2.0.0/16")));
        assert!(!p("10.2.0.0/16").covers(p("10.0.0.0/8")));
        assert!(!p("0.0.0.0/0").covers(p("::/0")));
    }
}
