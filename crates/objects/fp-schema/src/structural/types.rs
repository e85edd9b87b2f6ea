//! The set of JSON types that a schema node allows.

/// A set of JSON types. `x-kubernetes-int-or-string` is the set of integer and string.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Types(u8);

impl Types {
    pub const INTEGER: Self = Self(1);
    pub const STRING: Self = Self(2);
    pub const NUMBER: Self = Self(4);
    pub const BOOLEAN: Self = Self(8);
    pub const ARRAY: Self = Self(16);
    pub const OBJECT: Self = Self(32);
    const NAMES: [(Self, &'static str); 6] = [
        (Self::INTEGER, "integer"),
        (Self::STRING, "string"),
        (Self::NUMBER, "number"),
        (Self::BOOLEAN, "boolean"),
        (Self::ARRAY, "array"),
        (Self::OBJECT, "object"),
    ];

    pub fn parse(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|(_, n)| *n == name).map(|(t, _)| *t)
    }

    pub fn has(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the comma-separated type names, as used in Kubernetes' messages.
    pub fn names(self) -> String {
        let names = Self::NAMES.iter().filter(|(t, _)| self.has(*t)).map(|(_, n)| *n);
        names.collect::<Vec<_>>().join(",")
    }
}
