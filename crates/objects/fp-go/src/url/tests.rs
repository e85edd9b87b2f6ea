//! Tests that URLs are parsed and formatted as in Go.

use super::*;

/// The expected values come from Go's `ParseRequestURI` and `Parse`. They list the scheme, host,
/// host name, port and path.
#[test]
fn parses_like_go() {
    for (text, want) in [
        ("https://example.com:80/path?q=1#f", "https example.com:80 example.com 80 /path"),
        ("https://[::1]:80/", "https [::1]:80 ::1 80 /"),
        ("https://[fe80::1%25en0]/", "https [fe80::1%en0] fe80::1%en0  /"),
        ("/a b", "    /a%20b"),
        ("/path%2f", "    /path%2f"),
        ("https://u:p%40@h", "https h h  "),
        ("mailto:a@b", "mailto    "),
        ("*", "    *"),
        ("", "parse \"\": empty url"),
        ("a", "parse \"a\": invalid URI for request"),
        (":a", "parse \":a\": missing protocol scheme"),
        ("https://a:b:80/", "parse \"https://a:b:80/\": invalid port \":b:80\" after host"),
        ("https://[1.2.3.4]/", "parse \"https://[1.2.3.4]/\": invalid IP-literal"),
        ("https://[::1/", "parse \"https://[::1/\": missing ']' in host"),
        ("https://a%zz/", "parse \"https://a%zz/\": invalid URL escape \"%zz\""),
        ("https://a%20b/", "parse \"https://a%20b/\": invalid URL escape \"%20\""),
        ("https://a b/", "parse \"https://a b/\": invalid character \" \" in host name"),
        ("/%", "parse \"/%\": invalid URL escape \"%\""),
        ("/%\u{e9}x", "parse \"/%\u{e9}x\": invalid URL escape \"%\u{e9}\""),
        ("/%a\u{e9}", "parse \"/%a\u{e9}\": invalid URL escape \"%a\\xc3\""),
        ("/\x01", "parse \"/\\x01\": net/url: invalid control character in URL"),
    ] {
        let got = parse_request_uri(text).and_then(|_| parse_url(text)).map_or_else(
            |reason| reason,
            |url| {
                let utf8 = |b: &[u8]| String::from_utf8_lossy(b).into_owned();
                let (name, port) = url.host_and_port();
                let parts = [&url.scheme, &utf8(&url.host), &utf8(name), &utf8(port)];
                format!(
                    "{} {} {} {} {}",
                    parts[0],
                    parts[1],
                    parts[2],
                    parts[3],
                    url.escaped_path()
                )
            },
        );
        assert_eq!(got, want, "{text}");
    }
}

#[test]
fn formats_like_go() {
    for (text, want) in [
        ("HTTPS://a/b?#", "https://a/b?"),
        ("https://u:p@h:1/%7e?q#f%20", "https://u:p@h:1/%7e?q#f%20"),
        ("file:/a", "file:/a"),
        ("file:///a", "file:///a"),
        ("/a?b?c", "/a?b?c"),
        ("mailto:x", "mailto:x"),
        ("//h/p", "//h/p"),
    ] {
        assert_eq!(parse_url(text).expect("a URL").to_string(), want);
    }
}

#[test]
fn parses_queries_like_go() {
    let url = parse_url("/?a=1&b=x+y&a=%20&;=3&%zz=1&&c").expect("a URL");
    let pairs = url.query().into_iter().map(|(key, value)| {
        format!("{}={}", String::from_utf8_lossy(&key), String::from_utf8_lossy(&value))
    });
    assert_eq!(pairs.collect::<Vec<_>>(), ["a=1", "b=x y", "a= ", "c="]);
}
