//! The feature gates that this server recognizes, and their states.
//!
//! kcp accepts both its own gates and those of the Kubernetes API server, and scripts pass both.
//! Here, only [`WORKSPACE_AUTHENTICATION`] can be changed. Requesting the opposite state of another
//! gate logs a warning.

use crate::flags::{Args, Error};

const FLAG: &str = "feature-gates";
/// Unlike in kcp, this gate is on by default.
pub const WORKSPACE_AUTHENTICATION: &str = "WorkspaceAuthentication";

/// The gates from kcp (`pkg/features`) and `k8s.io/apiserver` whose features are implemented.
const ON: &[&str] = &[
    "APIResponseCompression",
    "AllowParsingUserUIDFromCertAuth",
    "AllowUnsafeMalformedObjectDeletion",
    "AnonymousAuthConfigurableEndpoints",
    "ConsistentListFromCache",
    "ContextualLogging",
    "GlobalServiceAccount",
    "ListFromCacheSnapshot",
    "LoggingBetaOptions",
    "OpenAPIEnums",
    "RemoteRequestHeaderUID",
    "RetryGenerateName",
    "StorageVersionHash",
    "StreamingCollectionEncodingToJSON",
    "StreamingCollectionEncodingToProtobuf",
    "StructuredAuthenticationConfiguration",
    "TokenRequestServiceAccountUIDValidation",
    "WatchList",
    WORKSPACE_AUTHENTICATION,
];

/// The kcp gates whose features are not implemented yet.
const OFF: &[&str] = &[
    "AllAlpha",
    "AllBeta",
    "CacheAPIs",
    "EnableDeprecatedAPIExportVirtualWorkspacesUrls",
    "LogicalClusterMigration",
    "StorageVersionAPI",
    "WorkspaceMounts",
];

/// The `k8s.io/apiserver` gates for features or internals that this server does not have, plus one
/// kubelet-related gate that kcp explicitly disables.
const OFF_KUBERNETES: &[&str] = &[
    "APIServerIdentity",
    "APIServerTracing",
    "APIServingWithRoutine",
    "AggregatedDiscoveryRemoveBetaType",
    "AuthorizeWithSelectors",
    "BtreeWatchCache",
    "CBORServingAndStorage",
    "ConcurrentWatchObjectDecode",
    "ConstrainedImpersonation",
    "CoordinatedLeaderElection",
    "DRAExtendedResource",
    "DeclarativeValidation",
    "DeclarativeValidationBeta",
    "DeclarativeValidationTakeover",
    "DetectCacheInconsistency",
    "KMSv1",
    "ManifestBasedAdmissionControlConfig",
    "MutatingAdmissionPolicy",
    "ResilientWatchCacheInitialization",
    "SeparateCacheWatchRPC",
    "ShardedListAndWatch",
    "SizeBasedListCostEstimate",
    "StructuredAuthenticationConfigurationEgressSelector",
    "StructuredAuthenticationConfigurationJWKSMetrics",
    "UnauthenticatedHTTP2DOSMitigation",
    "UnknownVersionInteroperabilityProxy",
    "WatchCacheInitializationPostStartHook",
];

/// Validates `Name=true|false` pairs. Returns a warning for each gate that cannot be set as
/// requested.
pub fn check(pairs: &[String]) -> Result<Vec<String>, Error> {
    let mut warnings = Vec::new();
    for pair in pairs {
        let malformed = || Error::value(FLAG, pair.clone(), "must be Name=true or Name=false");
        let (name, value) = pair.split_once('=').ok_or_else(malformed)?;
        let requested: bool = value.to_ascii_lowercase().parse().map_err(|_| malformed())?;
        let on = ON.contains(&name);
        if !on && !OFF.contains(&name) && !OFF_KUBERNETES.contains(&name) {
            let reason = format!("unrecognized feature gate: {name}");
            return Err(Error::value(FLAG, pair.clone(), reason));
        }
        if requested != on && name != WORKSPACE_AUTHENTICATION {
            let state =
                if on { "cannot be turned off" } else { "is not implemented yet and stays off" };
            warnings.push(format!("feature gate {name} {state}"));
        }
    }
    Ok(warnings)
}

/// Returns whether the last setting of a gate is `false`.
pub fn is_turned_off(flags: &Args<'_>, gate: &str) -> bool {
    let pairs = flags.list(FLAG).unwrap_or_default();
    let last = pairs.iter().rev().find_map(|pair| pair.strip_prefix(gate)?.strip_prefix('='));
    last.is_some_and(|value| value.eq_ignore_ascii_case("false"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_one(pair: &str, want: &str) {
        let got = match check(&[pair.to_owned()]) {
            Ok(warnings) => warnings.join("; "),
            Err(error) => error.to_string(),
        };
        assert_eq!(got, want, "{pair}");
    }

    #[test]
    fn gates() {
        check_one("WatchList=true", "");
        check_one("CacheAPIs=true", "feature gate CacheAPIs is not implemented yet and stays off");
        check_one("WatchList=False", "feature gate WatchList cannot be turned off");
        check_one("Nope=true", "--feature-gates=Nope=true: unrecognized feature gate: Nope");
        check_one("WatchList", "--feature-gates=WatchList: must be Name=true or Name=false");
        check_one("WatchList=1", "--feature-gates=WatchList=1: must be Name=true or Name=false");
    }

    /// kcp's test framework passes these four gates whenever it starts a server.
    #[test]
    fn gates_that_kcp_turns_off() {
        for name in [
            "DRAExtendedResource",
            "SizeBasedListCostEstimate",
            "UnknownVersionInteroperabilityProxy",
            "WatchCacheInitializationPostStartHook",
        ] {
            check_one(&format!("{name}=false"), "");
        }
    }
}
