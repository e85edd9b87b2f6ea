//! `time.Parse` of Go for the layouts that Kubernetes reads, with its errors, which clients see.

use time::{Date, Month, OffsetDateTime, PrimitiveDateTime, Time, UtcOffset};

/// How a time is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// `metav1.Time`: RFC 3339, with any fraction of the second.
    Seconds,
    /// `metav1.MicroTime`: six digits of the second.
    Micros,
    /// As `Seconds`, but without an offset: it is UTC.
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

/// Reads a time as Go does, which takes an hour of one digit, a comma before the fraction, and
/// offsets of up to 24 hours and 60 minutes.
///
/// # Errors
/// In Go's words: `parsing time "x" as "2006-01-02T15:04:05Z07:00": cannot parse "x" as "2006"`.
pub fn parse(layout: Layout, text: &str) -> Result<OffsetDateTime, String> {
    read(layout, text.as_bytes()).map_err(|fault| {
        let given = quote(text.as_bytes());
        match fault {
            Fault::Unread { rest, element } => format!(
                "parsing time {given} as {}: cannot parse {} as {}",
                quote(layout.text().as_bytes()),
                quote(rest),
                quote(element.as_bytes())
            ),
            Fault::Extra(rest) => format!("parsing time {given}: extra text: {}", quote(rest)),
            Fault::Range(what) => format!("parsing time {given}: {what} out of range"),
        }
    })
}

enum Fault<'a> {
    /// What stands where an element of the layout should.
    Unread {
        rest: &'a [u8],
        element: &'static str,
    },
    Extra(&'a [u8]),
    Range(&'static str),
}

fn read(layout: Layout, text: &[u8]) -> Result<OffsetDateTime, Fault<'_>> {
    let mut rest = Rest(text);
    let year = rest.digits(4, 4, "2006")?;
    rest.literal("-")?;
    let month = rest.number("01")?;
    // The day is checked last, when the rest could be read.
    let month = u8::try_from(month).ok().and_then(|n| Month::try_from(n).ok());
    let month = month.ok_or(Fault::Range("month"))?;
    rest.literal("-")?;
    let day = rest.number("02")?;
    rest.literal("T")?;
    let hour = rest.within(rest.digits_of(1, 2), "15", 23, "hour")?;
    rest.literal(":")?;
    let minute = rest.within(rest.digits_of(2, 2), "04", 59, "minute")?;
    rest.literal(":")?;
    let second = rest.within(rest.digits_of(2, 2), "05", 59, "second")?;
    let nanos = match layout {
        Layout::Seconds | Layout::Zoneless => rest.any_fraction(),
        Layout::Micros => rest.micros()?,
    };
    let offset = if layout == Layout::Zoneless { UtcOffset::UTC } else { rest.offset()? };
    if !rest.0.is_empty() {
        return Err(Fault::Extra(rest.0));
    }
    let date = u8::try_from(day).ok();
    let date = date.and_then(|day| Date::from_calendar_date(year as i32, month, day).ok());
    let date = date.ok_or(Fault::Range("day"))?;
    let time = Time::from_hms_nano(hour as u8, minute as u8, second as u8, nanos);
    let time = time.map_err(|_| Fault::Range("second"))?;
    Ok(PrimitiveDateTime::new(date, time).assume_offset(offset))
}

/// What is still to be read.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn unread<T>(&self, element: &'static str) -> Result<T, Fault<'a>> {
        Err(Fault::Unread { rest: self.0, element })
    }

    fn literal(&mut self, text: &'static str) -> Result<(), Fault<'a>> {
        match self.0.strip_prefix(text.as_bytes()) {
            Some(rest) => self.0 = rest,
            None => return self.unread(text),
        }
        Ok(())
    }

    /// How many digits come next, where there are `min` at least; `max` at most are counted.
    fn digits_of(&self, min: usize, max: usize) -> Option<usize> {
        let n = self.0.iter().take(max).take_while(|b| b.is_ascii_digit()).count();
        (n >= min).then_some(n)
    }

    fn take(&mut self, n: usize) -> u32 {
        let (digits, rest) = self.0.split_at(n);
        self.0 = rest;
        digits.iter().fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'))
    }

    fn digits(&mut self, min: usize, max: usize, element: &'static str) -> Result<u32, Fault<'a>> {
        match self.digits_of(min, max) {
            Some(n) => Ok(self.take(n)),
            None => self.unread(element),
        }
    }

    fn number(&mut self, element: &'static str) -> Result<u32, Fault<'a>> {
        self.digits(2, 2, element)
    }

    fn within(
        &mut self,
        n: Option<usize>,
        element: &'static str,
        max: u32,
        what: &'static str,
    ) -> Result<u32, Fault<'a>> {
        let Some(n) = n else { return self.unread(element) };
        let number = self.take(n);
        if number > max { Err(Fault::Range(what)) } else { Ok(number) }
    }

    /// The nanoseconds of a fraction, if there is one. More than nine digits are cut.
    fn any_fraction(&mut self) -> u32 {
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

    fn micros(&mut self) -> Result<u32, Fault<'a>> {
        let digits = match self.0.split_first() {
            Some((b'.' | b',', rest)) => Rest(rest),
            _ => return self.unread(".000000"),
        };
        if digits.digits_of(6, 6).is_none() {
            return self.unread(".000000");
        }
        self.0 = digits.0;
        Ok(self.take(6) * 1000)
    }

    fn offset(&mut self) -> Result<UtcOffset, Fault<'a>> {
        if let Some((b'Z', rest)) = self.0.split_first() {
            self.0 = rest;
            return Ok(UtcOffset::UTC);
        }
        let Some((&[sign, h1, h2, b':', m1, m2], rest)) = self.0.split_first_chunk::<6>() else {
            return self.unread("Z07:00");
        };
        let digits = [h1, h2, m1, m2];
        if !digits.iter().all(u8::is_ascii_digit) {
            return self.unread("Z07:00");
        }
        let [h1, h2, m1, m2] = digits.map(|digit| i32::from(digit - b'0'));
        let (hours, minutes) = (h1 * 10 + h2, m1 * 10 + m2);
        if hours > 24 {
            return Err(Fault::Range("time zone offset hour"));
        }
        if minutes > 60 {
            return Err(Fault::Range("time zone offset minute"));
        }
        let seconds = (hours * 60 + minutes) * 60;
        let seconds = match sign {
            b'+' => seconds,
            b'-' => -seconds,
            _ => return self.unread("Z07:00"),
        };
        self.0 = rest;
        UtcOffset::from_whole_seconds(seconds).map_err(|_| Fault::Range("time zone offset hour"))
    }
}

/// `quote` of Go's package time: what is not printable ASCII byte by byte, in hexadecimal.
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
