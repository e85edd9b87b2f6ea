//! Server-side apply, which merges a field manager's desired state into an object and creates the
//! object if needed (`applyPatcher` in apiserver's `endpoints/handlers/patch.go`).

use async_trait::async_trait;
use fp_object::meta::Meta;
use fp_object::status::{Reason, Status};
use fp_object::{Object, json, yaml};

use super::fields::{self, Author};
use super::steps::WriteContext;
use super::update::{self, Updater};
use crate::request::body::{self, ExpectedType};
use crate::request::options::{FieldValidation, WriteKind, WriteOptions};
use crate::request::{Request, query_param};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;

/// An applied configuration and its options.
pub struct ApplyConfig {
    pub object: Object,
    pub manager: String,
    pub force: bool,
    /// The strict decoding errors for duplicate fields.
    duplicate_fields: Vec<String>,
    validation: FieldValidation,
}

impl ApplyConfig {
    /// Parses a YAML or JSON request body.
    pub fn parse(request: &Request, options: WriteOptions) -> Result<Self, Status> {
        let body = &request.body;
        let (object, duplicate_fields) = match json::decode(body) {
            Ok(decoded) => (decoded.object, decoded.strict_errors),
            Err(_) => {
                let decoded = yaml::decode(body).map_err(|reason| {
                    Status::bad_request(format!("error decoding YAML: {reason}"))
                })?;
                (decoded.object, decoded.strict_errors)
            }
        };
        let manager = query_param(&request.query, "fieldManager").unwrap_or("").to_owned();
        Ok(Self {
            object,
            manager,
            force: options.force,
            duplicate_fields,
            validation: options.fields,
        })
    }

    /// Reports duplicate fields as `fieldValidation` requires. Call this after the merge has
    /// succeeded.
    pub fn report_duplicates(&self, warnings: &mut Vec<String>) -> Result<(), Status> {
        if self.duplicate_fields.is_empty() {
            return Ok(());
        }
        match self.validation {
            FieldValidation::Ignore => Ok(()),
            FieldValidation::Warn => {
                warnings.push(self.duplicate_fields.join(", "));
                Ok(())
            }
            FieldValidation::Strict => {
                let reason = self.duplicate_fields.join(", ");
                Err(Status::bad_request(format!("error strict decoding YAML: {reason}")))
            }
        }
    }
}

pub async fn apply(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = WriteOptions::parse(&request.query, WriteKind::Apply)?;
    let config = ApplyConfig::parse(request, options)?;
    let mut write =
        WriteContext::new(resolved, options.dry_run, warnings).with_author(Author::Applied);
    let outcome = update::run(&mut write, &mut Apply { resolved, config }).await?;
    update::build_response(&write, outcome).await
}

struct Apply<'a> {
    resolved: ResolvedRequest<'a>,
    config: ApplyConfig,
}

#[async_trait]
impl Updater for Apply<'_> {
    async fn apply(
        &mut self,
        current: Option<&Object>,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let Self { resolved: target, config } = self;
        let mut object =
            fields::apply(*target, current, &config.object, &config.manager, config.force).await?;
        config.report_duplicates(warnings)?;
        if let Some(schema) = &target.version.schema {
            schema.apply_defaults_keeping_nulls(&mut object).map_err(Status::bad_request)?;
        } else {
            // In Go, a value that matches the merge schema but not the kind's type fails during
            // conversion, which results in a 500.
            let expected = ExpectedType { info: target.info, version: target.version };
            body::normalize(expected, &mut object, false)
                .map_err(|reason| Status::new(500, Reason::Unknown, reason))?;
        }
        if current.is_some() {
            return Ok(object);
        }
        if !object.uid().is_empty() {
            let reason = format!(
                "uid mismatch: the provided object specified uid {}, and no existing object was found",
                object.uid()
            );
            return Err(Status::conflict(target.subject(), reason));
        }
        update::check_name(&object, target.name)?;
        Ok(object)
    }

    fn may_create(&self) -> bool {
        true
    }
}
