//! Go's `time.Parse` for the layouts that Kubernetes uses. Error messages match Go's because
//! clients see them.

use time::{Date, Month, OffsetDateTime, PrimitiveDateTime, Time, UtcOffset};

/// A timestamp format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// `metav1.Time`: RFC 3339 with optional fractional seconds.
    Seconds,
    /// `metav1.MicroTime`: RFC 3339 with exactly six fractional digits.
    Micros,
    /// Like `Seconds`, but without an offset. The time is interpreted as UTC.
    Zoneless,
}

impl Layout {
    fn text(self) -> &'static str {
        match self {
            Self::Seconds => "2006-01-02T15:04:05Z07:00",
            Self::Micros => "2006-01-02T15:04:05.000000Z07:00",
            Self::Zoneless => "2006-01-02T15:04:05",
        }
    }
}

/// Parses a timestamp. Like Go, accepts a single-digit hour, a comma before the fraction, and
/// offsets of up to 24 hours and 60 minutes.
///
/// # Errors
/// Returns Go's message, such as `parsing time "x" as "2006-01-02T15:04:05Z07:00": cannot parse "x"
/// as "2006"`.
pub fn parse(layout: Layout, text: &str) -> Result<OffsetDateTime, String> {
    parse_bytes(layout, text.as_bytes()).map_err(|error| {
        let input = quote(text.as_bytes());
        match error {
            ParseError::Mismatch { rest, element } => format!(
                "parsing time {input} as {}: cannot parse {} as {}",
                quote(layout.text().as_bytes()),
                quote(rest),
                quote(element.as_bytes())
            ),
            ParseError::TrailingText(rest) => {
                format!("parsing time {input}: extra text: {}", quote(rest))
            }
            ParseError::OutOfRange(component) => {
                format!("parsing time {input}: {component} out of range")
            }
        }
    })
}

enum ParseError<'a> {
    /// The input at `rest` does not match the expected layout element.
    Mismatch {
        rest: &'a [u8],
        element: &'static str,
    },
    TrailingText(&'a [u8]),
    OutOfRange(&'static str),
}

fn parse_bytes(layout: Layout, text: &[u8]) -> Result<OffsetDateTime, ParseError<'_>> {
    let mut scanner = Scanner(text);
    let year = scanner.digits(4, 4, "2006")?;
    scanner.literal("-")?;
    let month = scanner.two_digits("01")?;
    // Go checks the month immediately, but the day only after parsing everything else.
    let month = u8::try_from(month).ok().and_then(|n| Month::try_from(n).ok());
    let month = month.ok_or(ParseError::OutOfRange("month"))?;
    scanner.literal("-")?;
    let day = scanner.two_digits("02")?;
    scanner.literal("T")?;
    let hour = scanner.bounded_number(scanner.count_digits(1, 2), "15", 23, "hour")?;
    scanner.literal(":")?;
    let minute = scanner.bounded_number(scanner.count_digits(2, 2), "04", 59, "minute")?;
    scanner.literal(":")?;
    let second = scanner.bounded_number(scanner.count_digits(2, 2), "05", 59, "second")?;
    let nanos = match layout {
        Layout::Seconds | Layout::Zoneless => scanner.optional_fraction(),
        Layout::Micros => scanner.micros()?,
    };
    let offset = if layout == Layout::Zoneless { UtcOffset::UTC } else { scanner.offset()? };
    if !scanner.0.is_empty() {
        return Err(ParseError::TrailingText(scanner.0));
    }
    let date = u8::try_from(day).ok();
    let date = date.and_then(|day| Date::from_calendar_date(year as i32, month, day).ok());
    let date = date.ok_or(ParseError::OutOfRange("day"))?;
    let time = Time::from_hms_nano(hour as u8, minute as u8, second as u8, nanos);
    let time = time.map_err(|_| ParseError::OutOfRange("second"))?;
    Ok(PrimitiveDateTime::new(date, time).assume_offset(offset))
}

/// A cursor over the unparsed input.
struct Scanner<'a>(&'a [u8]);

impl<'a> Scanner<'a> {
    fn mismatch<T>(&self, element: &'static str) -> Result<T, ParseError<'a>> {
        Err(ParseError::Mismatch { rest: self.0, element })
    }

    fn literal(&mut self, text: &'static str) -> Result<(), ParseError<'a>> {
        match self.0.strip_prefix(text.as_bytes()) {
            Some(rest) => self.0 = rest,
            None => return self.mismatch(text),
        }
        Ok(())
    }

    /// Counts up to `max` leading digits. Returns `None` if there are fewer than `min`.
    fn count_digits(&self, min: usize, max: usize) -> Option<usize> {
        let n = self.0.iter().take(max).take_while(|b| b.is_ascii_digit()).count();
        (n >= min).then_some(n)
    }

    fn take(&mut self, n: usize) -> u32 {
        let (digits, rest) = self.0.split_at(n);
        self.0 = rest;
        digits.iter().fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'))
    }

    fn digits(
        &mut self,
        min: usize,
        max: usize,
        element: &'static str,
    ) -> Result<u32, ParseError<'a>> {
        match self.count_digits(min, max) {
            Some(n) => Ok(self.take(n)),
            None => self.mismatch(element),
        }
    }

    fn two_digits(&mut self, element: &'static str) -> Result<u32, ParseError<'a>> {
        self.digits(2, 2, element)
    }

    fn bounded_number(
        &mut self,
        n: Option<usize>,
        element: &'static str,
        max: u32,
        component: &'static str,
    ) -> Result<u32, ParseError<'a>> {
        let Some(n) = n else { return self.mismatch(element) };
        let number = self.take(n);
        if number > max { Err(ParseError::OutOfRange(component)) } else { Ok(number) }
    }

    /// Parses an optional fraction into nanoseconds, ignoring digits after the ninth.
    fn optional_fraction(&mut self) -> u32 {
        let Some((b'.' | b',', rest)) = self.0.split_first() else { return 0 };
        let n = rest.iter().take_while(|b| b.is_ascii_digit()).count();
        if n == 0 {
            return 0;
        }
        let (digits, rest) = rest.split_at(n);
        self.0 = rest;
        let digits = digits.iter().map(|b| u32::from(b - b'0')).chain(std::iter::repeat(0));
        digits.take(9).fold(0, |sum, digit| sum * 10 + digit)
    }

    fn micros(&mut self) -> Result<u32, ParseError<'a>> {
        let digits = match self.0.split_first() {
            Some((b'.' | b',', rest)) => Scanner(rest),
            _ => return self.mismatch(".000000"),
        };
        if digits.count_digits(6, 6).is_none() {
            return self.mismatch(".000000");
        }
        self.0 = digits.0;
        Ok(self.take(6) * 1000)
    }

    fn offset(&mut self) -> Result<UtcOffset, ParseError<'a>> {
        if let Some((b'Z', rest)) = self.0.split_first() {
            self.0 = rest;
            return Ok(UtcOffset::UTC);
        }
        let Some((&[sign, h1, h2, b':', m1, m2], rest)) = self.0.split_first_chunk::<6>() else {
            return self.mismatch("Z07:00");
        };
        let digits = [h1, h2, m1, m2];
        if !digits.iter().all(u8::is_ascii_digit) {
            return self.mismatch("Z07:00");
        }
        let [h1, h2, m1, m2] = digits.map(|digit| i32::from(digit - b'0'));
        let (hours, minutes) = (h1 * 10 + h2, m1 * 10 + m2);
        if hours > 24 {
            return Err(ParseError::OutOfRange("time zone offset hour"));
        }
        if minutes > 60 {
            return Err(ParseError::OutOfRange("time zone offset minute"));
        }
        let seconds = (hours * 60 + minutes) * 60;
        let seconds = match sign {
            b'+' => seconds,
            b'-' => -seconds,
            _ => return self.mismatch("Z07:00"),
        };
        self.0 = rest;
        UtcOffset::from_whole_seconds(seconds)
            .map_err(|_| ParseError::OutOfRange("time zone offset hour"))
    }
}

/// Quotes like Go's `time` package, which hex-escapes control characters and non-ASCII bytes.
pub fn quote(text: &[u8]) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for &byte in text {
        match byte {
            b'"' | b'\\' => out.extend(['\\', char::from(byte)]),
            b' '..=b'~' | 0x7f => out.push(char::from(byte)),
            _ => out.push_str(&format!("\\x{byte:02x}")),
        }
    }
    out.push('"');
    out
}
