//! The serving pair that the server makes for itself: `apiserver.crt` and `apiserver.key`.
//!
//! The certificate is renewed when the server gets an address that it does not name. The CA stays
//! the same, so that clients with an older kubeconfig still trust the server.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};
use time::{Duration, OffsetDateTime};
use tracing::{info, warn};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

use super::{Error, Pair};
use crate::root_dir::{read_if_there, write_atomically};

/// How long a certificate that we make is valid.
const VALID_DAYS: i64 = 3650;

/// How many host names of the old certificate a renewed one keeps.
const EARLIER_NAMES_MAX: usize = 8;

const CERTIFICATE: &str = "apiserver.crt";
const KEY: &str = "apiserver.key";
/// Signs the certificate again when the addresses change.
const CA_KEY: &str = "apiserver-ca.key";

const PEM_BEGIN: &str = "-----BEGIN CERTIFICATE-----";

/// The pair of a directory, made when it is not there, and renewed unless its certificate is valid
/// for all `hosts`. Without a directory it is kept in memory only.
pub fn serving_pair(dir: Option<&Path>, hosts: &[String]) -> Result<Pair, Error> {
    let Some(dir) = dir else {
        return sign(&new_authority(hosts, KeyPair::generate()?)?, hosts, &KeyPair::generate()?);
    };
    let read = |name: &str| {
        let path = dir.join(name);
        read_if_there(&path).map_err(|source| Error::Read { path, source })
    };
    let path = dir.join(CERTIFICATE);
    // Without the CA's key, as after a Go kcp, a renewal breaks every kubeconfig. That is only worth
    // it for the first host, which is the one that clients use.
    let ca_key = read(CA_KEY)?;
    let needed = if ca_key.is_some() { hosts } else { &hosts[..hosts.len().min(1)] };
    let (old, stored_key) = match (read(CERTIFICATE)?, read(KEY)?) {
        (Some(_), None) => return Err(Error::Half { path, other: dir.join(KEY) }),
        (None, key) => (None, key),
        (Some(certificate), Some(key)) => match check(&certificate, needed) {
            Check::Valid => return Ok(Pair { certificate, key }),
            Check::NotOurs(missing) => {
                warn!(path = %path.display(), missing, "the serving certificate lacks an address of this server");
                return Ok(Pair { certificate, key });
            }
            Check::Outdated(missing) => {
                info!(missing, "renew the serving certificate");
                (Some(certificate), Some(key))
            }
        },
    };
    std::fs::create_dir_all(dir).map_err(|source| Error::Read { path: dir.to_owned(), source })?;
    // The keys are written first: a start that was cut off leaves keys, which get a certificate
    // here.
    let ca_key = key_file(dir.join(CA_KEY), ca_key)?;
    let key = key_file(dir.join(KEY), stored_key.clone())?;
    let known = old.as_deref().and_then(|chain| authority_of(chain, &ca_key));
    if old.is_some() && known.is_none() {
        warn!("the serving certificate has a new CA: clients need the new admin.kubeconfig");
    }
    let ca = match known {
        Some(pem) => Authority { issuer: Issuer::from_ca_cert_pem(&pem, ca_key)?, pem },
        None => new_authority(hosts, ca_key)?,
    };
    // Clients may still use an earlier name.
    let earlier = old.as_deref().map(dns_names).unwrap_or_default();
    let earlier = earlier.into_iter().filter(|name| !hosts.contains(name)).take(EARLIER_NAMES_MAX);
    let pair = sign(&ca, &hosts.iter().cloned().chain(earlier).collect::<Vec<_>>(), &key)?;
    write_atomically(&path, &pair.certificate, 0o644)?;
    // rcgen would label the PKCS #1 key of a Go kcp as PKCS #8.
    Ok(Pair { key: stored_key.unwrap_or(pair.key), ..pair })
}

/// The key of a file with this content, or a new one, which is written.
fn key_file(path: PathBuf, content: Option<Vec<u8>>) -> Result<KeyPair, Error> {
    let Some(content) = content else {
        let key = KeyPair::generate()?;
        write_atomically(&path, key.serialize_pem().as_bytes(), 0o600)?;
        return Ok(key);
    };
    let key = std::str::from_utf8(&content).ok().and_then(|pem| KeyPair::from_pem(pem).ok());
    key.ok_or(Error::NoKey { path })
}

/// Whether a certificate is valid for all addresses. The texts are the first that it lacks.
enum Check {
    Valid,
    Outdated(String),
    /// It lacks one too, but no server has made it.
    NotOurs(String),
}

/// A file that cannot be read counts as valid: whoever loads it has a better error.
fn check(chain: &[u8], hosts: &[String]) -> Check {
    let pems: Vec<Pem> = Pem::iter_from_buffer(chain).filter_map(Result::ok).collect();
    let Some(leaf) = pems.first().and_then(|pem| pem.parse_x509().ok()) else {
        return Check::Valid;
    };
    let Some(missing) = hosts.iter().find(|host| !names(&leaf, host)) else {
        return Check::Valid;
    };
    // As we and Go's `GenerateSelfSignedCertKey` call a CA: `<host>-ca@<seconds since 1970>`.
    let issuer = leaf.issuer().iter_common_name().next().and_then(|name| name.as_str().ok());
    let made = issuer.and_then(|name| name.rsplit_once("-ca@"));
    match made.is_some_and(|(_, at)| at.parse::<u64>().is_ok()) && pems.len() == 2 {
        true => Check::Outdated(missing.clone()),
        false => Check::NotOurs(missing.clone()),
    }
}

/// Whether the certificate is for this address or host name.
fn names(certificate: &X509Certificate<'_>, host: &str) -> bool {
    let address = host.parse::<IpAddr>().ok().map(|address| match address {
        IpAddr::V4(v4) => v4.octets().to_vec(),
        IpAddr::V6(v6) => v6.octets().to_vec(),
    });
    let names = certificate.subject_alternative_name().ok().flatten();
    names.iter().flat_map(|names| &names.value.general_names).any(|name| match name {
        GeneralName::DNSName(name) => match name.strip_prefix("*.") {
            Some(domain) => {
                host.split_once('.').is_some_and(|(_, d)| d.eq_ignore_ascii_case(domain))
            }
            None => name.eq_ignore_ascii_case(host),
        },
        GeneralName::IPAddress(bytes) => address.as_deref() == Some(bytes),
        _ => false,
    })
}

fn dns_names(chain: &[u8]) -> Vec<String> {
    let Some(Ok(pem)) = Pem::iter_from_buffer(chain).next() else { return Vec::new() };
    let Ok(leaf) = pem.parse_x509() else { return Vec::new() };
    let names = leaf.subject_alternative_name().ok().flatten();
    let dns = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    };
    names.iter().flat_map(|names| &names.value.general_names).filter_map(dns).collect()
}

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// The certificate of the CA that a chain ends with, if this is its key.
fn authority_of(chain: &[u8], key: &KeyPair) -> Option<String> {
    let chain = std::str::from_utf8(chain).ok()?;
    let pem = &chain[chain.rfind(PEM_BEGIN)?..];
    let (_, parsed) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).ok()?;
    let is_its =
        parsed.parse_x509().ok()?.public_key().subject_public_key.data == key.public_key_raw();
    is_its.then(|| pem.to_owned())
}

fn new_authority(hosts: &[String], key: KeyPair) -> Result<Authority, Error> {
    let mut ca = dated(hosts, "-ca");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    let pem = ca.self_signed(&key)?.pem();
    Ok(Authority { issuer: Issuer::new(ca, key), pem })
}

fn sign(ca: &Authority, hosts: &[String], key: &KeyPair) -> Result<Pair, Error> {
    let mut leaf = dated(hosts, "");
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    for name in hosts {
        leaf.subject_alt_names.push(match name.parse::<IpAddr>() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(name.as_str().try_into()?),
        });
    }
    let signed = leaf.signed_by(key, &ca.issuer)?;
    Ok(Pair {
        certificate: format!("{}{}", signed.pem(), ca.pem).into_bytes(),
        key: key.serialize_pem().into_bytes(),
    })
}

/// A certificate that is valid from now on, called `<host><kind>@<seconds since 1970>`.
fn dated(hosts: &[String], kind: &str) -> CertificateParams {
    let now = OffsetDateTime::now_utc();
    let host = hosts.first().map_or("localhost", String::as_str);
    let mut params = CertificateParams::default();
    params.not_before = now - Duration::hours(1);
    params.not_after = now + Duration::days(VALID_DAYS);
    params
        .distinguished_name
        .push(DnType::CommonName, format!("{host}{kind}@{}", now.unix_timestamp()));
    params
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    /// The certificates of a chain.
    fn parts(pair: &Pair) -> Vec<String> {
        let text = String::from_utf8(pair.certificate.clone()).expect("text");
        text.split(PEM_BEGIN).skip(1).map(str::to_owned).collect()
    }

    #[test]
    fn a_pair_is_made_once() {
        let dir = tempfile::tempdir().expect("a folder");
        let pair = || serving_pair(Some(dir.path()), &hosts(&["127.0.0.1", "localhost"]));
        let first = pair().expect("a pair");
        let again = pair().expect("the pair");
        assert_eq!(first.certificate, again.certificate);
        assert_eq!(parts(&first).len(), 2);
        std::fs::remove_file(dir.path().join(KEY)).expect("remove");
        assert!(matches!(pair(), Err(Error::Half { .. })));
        std::fs::write(dir.path().join(KEY), &first.key).expect("write");
        std::fs::remove_file(dir.path().join(CERTIFICATE)).expect("remove");
        let renewed = pair().expect("a pair");
        assert_eq!(renewed.key, first.key);
        assert_ne!(renewed.certificate, first.certificate);
    }

    #[test]
    fn a_new_address_renews_the_certificate() {
        let dir = tempfile::tempdir().expect("a folder");
        let pair = |names: &[&str]| serving_pair(Some(dir.path()), &hosts(names)).expect("a pair");
        let first = pair(&["127.0.0.1", "localhost"]);
        let second = pair(&["kcp.example.com", "127.0.0.1", "::1"]);
        let ca = |pair: &Pair| parts(pair)[1].clone();
        assert_eq!((ca(&second), &second.key), (ca(&first), &first.key));
        assert!(matches!(
            check(&second.certificate, &hosts(&["::1", "KCP.example.com", "localhost"])),
            Check::Valid
        ));
        assert_eq!(pair(&["kcp.example.com"]).certificate, second.certificate);
        // A Go kcp does not keep the CA's key.
        std::fs::remove_file(dir.path().join(CA_KEY)).expect("remove");
        assert_eq!(pair(&["kcp.example.com", "10.0.0.1"]).certificate, second.certificate);
        let third = pair(&["10.0.0.1"]);
        assert_ne!(ca(&third), ca(&first));
        assert!(matches!(check(&third.certificate, &hosts(&["10.0.0.1"])), Check::Valid));
    }

    #[test]
    fn a_pair_of_somebody_else_is_kept() {
        let dir = tempfile::tempdir().expect("a folder");
        let key = KeyPair::generate().expect("a key");
        let own = CertificateParams::new(hosts(&["*.example.com"])).expect("names");
        let pem = own.self_signed(&key).expect("a certificate").pem();
        std::fs::write(dir.path().join(CERTIFICATE), &pem).expect("write");
        std::fs::write(dir.path().join(KEY), key.serialize_pem()).expect("write");
        let pair = serving_pair(Some(dir.path()), &hosts(&["10.0.0.1"])).expect("the pair");
        assert_eq!(pair.certificate, pem.as_bytes());
        assert!(matches!(check(pem.as_bytes(), &hosts(&["a.example.com"])), Check::Valid));
    }
}
