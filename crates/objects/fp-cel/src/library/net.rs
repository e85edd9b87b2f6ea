//! `ip(..)` and `cidr(..)` (`library/ip.go`, `library/cidr.go`). IPv4-mapped addresses and zones
//! are rejected.

use std::net::IpAddr;

use fp_go::netip::{Prefix, parse_addr, parse_prefix};
use fp_go::quote;

use super::arguments::{LibraryType, opaque, text};
use super::costs::{nominal, traverse, traverse_twice};
use crate::cost::{Node, Range, STRING_TRAVERSAL, scale};
use crate::error::EvalError;
use crate::function::{Function, Overload};
use crate::types::Type;
use crate::value::Val;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Ip(pub IpAddr);

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cidr(pub Prefix);

impl LibraryType for Ip {
    const NAME: &'static str = "net.IP";

    fn size(&self) -> Option<u64> {
        Some(if self.0.is_ipv4() { 4 } else { 16 })
    }
}

impl LibraryType for Cidr {
    const NAME: &'static str = "net.CIDR";

    /// Returns the prefix length in bytes.
    fn size(&self) -> Option<u64> {
        Some(u64::from(self.0.bits).div_ceil(8))
    }
}

const IP: Type = Type::Opaque(Ip::NAME);
const CIDR: Type = Type::Opaque(Cidr::NAME);
/// The size of an IPv4 or IPv6 address.
const ADDRESS_BYTES: Range = Range::new(4, 16);

pub fn functions() -> Vec<Function> {
    let test = |name, id, predicate: crate::function::Call| {
        Function::new(name, vec![nominal(Overload::member(id, &[IP], Type::Bool, predicate))])
    };
    let from_text = |id, result, call| Overload::global(id, &[Type::String], result, call);
    vec![
        Function::new(
            "ip",
            vec![
                traverse(from_text("string_to_ip", IP, |_, args| {
                    parse_ip(text(args, 0)?).map(|ip| Val::opaque(Ip(ip)))
                })),
                nominal(Overload::member("cidr_ip", &[CIDR], IP, |_, args| {
                    Ok(Val::opaque(Ip(opaque::<Cidr>(args, 0)?.0.addr)))
                })),
            ],
        ),
        Function::new(
            "isIP",
            vec![traverse(from_text("is_ip", Type::Bool, |_, args| {
                Ok(Val::Bool(parse_ip(text(args, 0)?).is_ok()))
            }))],
        ),
        Function::new(
            "ip.isCanonical",
            vec![traverse_twice(from_text("ip_is_canonical", Type::Bool, |_, args| {
                let text = text(args, 0)?;
                Ok(Val::Bool(parse_ip(text)?.to_string() == text))
            }))],
        ),
        Function::new(
            "family",
            vec![nominal(Overload::member("ip_family", &[IP], Type::Int, |_, args| {
                Ok(Val::Int(if opaque::<Ip>(args, 0)?.0.is_ipv4() { 4 } else { 6 }))
            }))],
        ),
        test("isUnspecified", "ip_is_unspecified", |_, args| {
            test_ip(args, |ip| ip.is_unspecified())
        }),
        test("isLoopback", "ip_is_loopback", |_, args| test_ip(args, |ip| ip.is_loopback())),
        test("isLinkLocalMulticast", "ip_is_link_local_multicast", |_, args| {
            test_ip(args, is_link_local_multicast)
        }),
        test("isLinkLocalUnicast", "ip_is_link_local_unicast", |_, args| {
            test_ip(args, is_link_local_unicast)
        }),
        test("isGlobalUnicast", "ip_is_global_unicast", |_, args| test_ip(args, is_global_unicast)),
        Function::new(
            "cidr",
            vec![traverse(from_text("string_to_cidr", CIDR, |_, args| {
                parse_cidr_value(text(args, 0)?).map(|cidr| Val::opaque(Cidr(cidr)))
            }))],
        ),
        Function::new(
            "isCIDR",
            vec![traverse(from_text("is_cidr", Type::Bool, |_, args| {
                Ok(Val::Bool(parse_cidr(text(args, 0)?).is_ok()))
            }))],
        ),
        Function::new("containsIP", contains_ip()),
        Function::new("containsCIDR", contains_cidr()),
        Function::new(
            "prefixLength",
            vec![nominal(Overload::member("cidr_prefix_length", &[CIDR], Type::Int, |_, args| {
                Ok(Val::Int(i64::from(opaque::<Cidr>(args, 0)?.0.bits)))
            }))],
        ),
        Function::new(
            "masked",
            vec![nominal(Overload::member("cidr_masked", &[CIDR], CIDR, |_, args| {
                Ok(Val::opaque(Cidr(opaque::<Cidr>(args, 0)?.0.masked())))
            }))],
        ),
        Function::new(
            "string",
            vec![
                Overload::global("ip_to_string", &[IP], Type::String, |_, args| {
                    Ok(Val::string(opaque::<Ip>(args, 0)?.0.to_string()))
                }),
                Overload::global("cidr_to_string", &[CIDR], Type::String, |_, args| {
                    Ok(Val::string(opaque::<Cidr>(args, 0)?.0.to_string()))
                }),
            ],
        ),
    ]
}

/// Returns the `containsIP` overloads. The first one's cost applies if the argument type is not
/// known statically.
fn contains_ip() -> Vec<Overload> {
    vec![
        Overload::member("cidr_contains_ip_ip", &[CIDR, IP], Type::Bool, |_, args| {
            Ok(Val::Bool(opaque::<Cidr>(args, 0)?.0.contains(opaque::<Ip>(args, 1)?.0)))
        })
        .estimate(|_| Some(compare_estimate(None).into()))
        .cost(|args, _| Some(compare_cost(args.first()?))),
        Overload::member(
            "cidr_contains_ip_string",
            &[CIDR, Type::String],
            Type::Bool,
            |_, args| {
                let prefix = opaque::<Cidr>(args, 0)?.0;
                // Kubernetes does not report the parse error here.
                let ip = parse_ip(text(args, 1)?).map_err(|_| EvalError::no_such_overload())?;
                Ok(Val::Bool(prefix.contains(ip)))
            },
        )
        .estimate(|nodes| Some(compare_estimate(nodes.get(1)).into()))
        .cost(|args, _| Some(compare_cost(args.first()?) + text_cost(args.get(1)?))),
    ]
}

/// Returns the `containsCIDR` overloads. They cost the same as `containsIP`, plus masking the
/// address and comparing the prefix lengths.
fn contains_cidr() -> Vec<Overload> {
    fn mask_estimate() -> Range {
        ADDRESS_BYTES.scale(STRING_TRAVERSAL).plus(Range::ONE)
    }
    fn mask_cost(cidr: &Val<'_>) -> u64 {
        text_cost(cidr) + 1
    }
    let params = [CIDR, Type::String];
    vec![
        Overload::member("cidr_contains_cidr", &[CIDR, CIDR], Type::Bool, |_, args| {
            Ok(Val::Bool(opaque::<Cidr>(args, 0)?.0.covers(opaque::<Cidr>(args, 1)?.0)))
        })
        .estimate(|_| Some(compare_estimate(None).plus(mask_estimate()).into()))
        .cost(|args, _| Some(compare_cost(args.first()?) + mask_cost(args.first()?))),
        Overload::member("cidr_contains_cidr_string", &params, Type::Bool, |_, args| {
            let prefix = opaque::<Cidr>(args, 0)?.0;
            Ok(Val::Bool(prefix.covers(parse_cidr_value(text(args, 1)?)?)))
        })
        .estimate(|nodes| Some(compare_estimate(nodes.get(1)).plus(mask_estimate()).into()))
        .cost(|args, _| {
            let cidr = args.first()?;
            Some(compare_cost(cidr) + mask_cost(cidr) + text_cost(args.get(1)?))
        }),
    ]
}

/// Estimates the cost of comparing two addresses, plus parsing `text` if it is given.
fn compare_estimate(text: Option<&Node<'_>>) -> Range {
    let compare = ADDRESS_BYTES.plus(ADDRESS_BYTES).scale(STRING_TRAVERSAL);
    compare.plus(text.map_or(Range::ZERO, |node| node.size().scale(STRING_TRAVERSAL)))
}

fn compare_cost(cidr: &Val<'_>) -> u64 {
    scale(2 * cidr.actual_size(), STRING_TRAVERSAL)
}

fn text_cost(text: &Val<'_>) -> u64 {
    scale(text.actual_size(), STRING_TRAVERSAL)
}

fn test_ip<'a>(args: &[Val<'a>], predicate: fn(IpAddr) -> bool) -> Result<Val<'a>, EvalError> {
    Ok(Val::Bool(predicate(opaque::<Ip>(args, 0)?.0)))
}

fn is_link_local_multicast(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.octets()[..3] == [224, 0, 0],
        IpAddr::V6(ip) => ip.segments()[0] & 0xff0f == 0xff02,
    }
}

fn is_link_local_unicast(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

fn is_global_unicast(ip: IpAddr) -> bool {
    let is_broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
    !is_broadcast
        && !ip.is_unspecified()
        && !ip.is_loopback()
        && !ip.is_multicast()
        && !is_link_local_unicast(ip)
}

fn is_mapped(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.to_ipv4_mapped().is_some())
}

fn parse_ip(raw: &str) -> Result<IpAddr, EvalError> {
    let (ip, zone) = parse_addr(raw).map_err(|reason| {
        let raw = quote(raw);
        EvalError::new(format!(
            "IP Address {raw} parse error during conversion from string: {reason}"
        ))
    })?;
    if !zone.is_empty() {
        let raw = quote(raw);
        return Err(EvalError::new(format!("IP address {raw} with zone value is not allowed")));
    }
    if is_mapped(ip) {
        let raw = quote(raw);
        return Err(EvalError::new(format!("IPv4-mapped IPv6 address {raw} is not allowed")));
    }
    Ok(ip)
}

const CIDR_ERROR: &str = "network address parse error during conversion from string";

fn parse_cidr(raw: &str) -> Result<Prefix, String> {
    let prefix = parse_prefix(raw).map_err(|reason| format!("{CIDR_ERROR}: {reason}"))?;
    if is_mapped(prefix.addr) {
        return Err(format!("IPv4-mapped IPv6 address {} is not allowed", quote(raw)));
    }
    Ok(prefix)
}

/// Adds the error prefix a second time, as Kubernetes does.
fn parse_cidr_value(raw: &str) -> Result<Prefix, EvalError> {
    parse_cidr(raw).map_err(|reason| EvalError::new(format!("{CIDR_ERROR}: {reason}")))
}
