//! Named string formats, such as `format.dns1123Label().validate(..)` (`library/format.go`).

use fp_go::strfmt::{is_base64, is_date, is_date_time, is_uuid};
use fp_go::url::parse_request_uri;
use fp_object::names::{
    label_value_errors, qualified_name_errors, validate_dns_label_name, validate_dns1035_name,
    validate_subdomain_name,
};

use super::arguments::{LibraryType, opaque, string_list, text};
use super::costs::{nominal, regex_cost};
use crate::cost::{REGEX_LENGTH, STRING_TRAVERSAL};
use crate::function::{Call, Function, Overload};
use crate::types::Type;
use crate::value::Val;

/// A named string format. Formats are compared by name.
#[derive(Debug)]
pub struct Format {
    pub name: &'static str,
    /// Returns the validation errors for a string.
    validate: fn(&str) -> Vec<String>,
    /// The length of a regular expression with the same cost.
    regex_size: u64,
}

impl PartialEq for Format {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl LibraryType for Format {
    const NAME: &'static str = "kubernetes.NamedFormat";
}

const FORMAT: Type = Type::Opaque(Format::NAME);
/// The regex size that estimates assume for every format.
const REGEX_SIZE_MAX: f64 = 128.0;
const DATE_TIME_SIZE: u64 = 71;

/// Defines `FORMATS`. Each row has the function name, format name, regex size and validator.
macro_rules! formats {
    ($($function:literal, $name:literal, $size:expr, $validate:expr;)*) => {
        /// Each format's short name, qualified function name, implementation and constructor.
        const FORMATS: &[(&str, &str, Call, fn() -> Format)] = &[$((
            $function,
            concat!("format.", $function),
            |_, _| Ok(Val::opaque(Format { name: $name, validate: $validate, regex_size: $size })),
            || Format { name: $name, validate: $validate, regex_size: $size },
        )),*];
    };
}

formats! {
    "dns1123Label", "DNS1123Label", 30, |t| validate_dns_label_name(t, false);
    "dns1123Subdomain", "DNS1123Subdomain", 60, |t| validate_subdomain_name(t, false);
    "dns1035Label", "DNS1035Label", 30, |t| validate_dns1035_name(t, false);
    "qualifiedName", "QualifiedName", 60, qualified_name_errors;
    "dns1123LabelPrefix", "DNS1123LabelPrefix", 30, |t| validate_dns_label_name(t, true);
    "dns1123SubdomainPrefix", "DNS1123SubdomainPrefix", 60, |t| validate_subdomain_name(t, true);
    "dns1035LabelPrefix", "DNS1035LabelPrefix", 30, |t| validate_dns1035_name(t, true);
    "labelValue", "LabelValue", 40, label_value_errors;
    "uri", "URI", 1103, |t| parse_request_uri(t).err().into_iter().collect();
    "uuid", "uuid", 70, |t| error_unless(is_uuid(t, None), "does not match the UUID format");
    "byte", "byte", 84, |t| error_unless(is_base64(t), "invalid base64");
    "date", "date", DATE_TIME_SIZE, |t| error_unless(is_date(t), "invalid date");
    "datetime", "datetime", DATE_TIME_SIZE, |t| error_unless(is_date_time(t), "invalid datetime");
}

fn error_unless(is_valid: bool, message: &str) -> Vec<String> {
    if is_valid { Vec::new() } else { vec![message.into()] }
}

pub fn functions() -> Vec<Function> {
    let constants = FORMATS.iter().map(|(_, name, call, _)| {
        Function::new(name, vec![Overload::global(name, &[], FORMAT, *call)])
    });
    let named =
        Overload::global("format-named", &[Type::String], Type::optional(FORMAT), |_, args| {
            let requested = text(args, 0)?;
            let found = FORMATS.iter().find(|(name, ..)| *name == requested);
            Ok(found.map_or(Val::Optional(None), |(.., format)| Val::some(Val::opaque(format()))))
        });
    let messages = Type::optional(Type::list(Type::String));
    let validate =
        Overload::member("format-validate", &[FORMAT, Type::String], messages, |_, args| {
            let messages = (opaque::<Format>(args, 0)?.validate)(text(args, 1)?);
            Ok(if messages.is_empty() {
                Val::Optional(None)
            } else {
                Val::some(string_list(messages))
            })
        });
    let validate = validate
        .estimate(|nodes| {
            let cost = nodes.get(1)?.size().scale(STRING_TRAVERSAL);
            Some(cost.scale(REGEX_SIZE_MAX * REGEX_LENGTH).into())
        })
        .cost(|args, _| {
            let format: &Format = args.first()?.downcast()?;
            Some(regex_cost(args.get(1)?.actual_size(), format.regex_size))
        });
    let generic = [
        Function::new("format.named", vec![nominal(named)]),
        Function::new("validate", vec![validate]),
    ];
    constants.chain(generic).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_validation_errors() {
        let messages = |name: &str, text: &str| {
            let row = FORMATS.iter().find(|(n, ..)| *n == name).expect("a format");
            (row.3().validate)(text)
        };
        assert!(messages("dns1123LabelPrefix", "a-").is_empty());
        assert_eq!(messages("uri", "x"), ["parse \"x\": invalid URI for request"]);
        assert_eq!(messages("uuid", "x"), ["does not match the UUID format"]);
        assert_eq!(messages("byte", "x"), ["invalid base64"]);
        assert_eq!(messages("date", "x"), ["invalid date"]);
        assert_eq!(messages("datetime", "x"), ["invalid datetime"]);
        assert_eq!(messages("dns1123Label", "A").len(), 1);
    }
}
