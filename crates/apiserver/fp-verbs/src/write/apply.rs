//! Server-side apply: a patch that says what its manager wants, and makes the object when there is
//! none (apiserver's `endpoints/handlers/patch.go`, applyPatcher).

use async_trait::async_trait;
use fp_object::meta::Meta;
use fp_object::status::{Reason, Status};
use fp_object::{Object, json, yaml};

use super::fields::{self, Author};
use super::steps::Write;
use super::update::{self, Change};
use crate::request::body::{self, Expected};
use crate::request::options::{FieldValidation, WriteKind, WriteOptions};
use crate::request::{Request, first};
use crate::response::Response;
use crate::target::Target;

/// What is applied.
pub struct Config {
    pub object: Object,
    pub manager: String,
    pub force: bool,
    /// Fields that are there twice.
    strict: Vec<String>,
    validation: FieldValidation,
}

impl Config {
    /// Reads the body, YAML or JSON.
    pub fn read(request: &Request, options: WriteOptions) -> Result<Self, Status> {
        let body = &request.body;
        let (object, strict) = match json::decode(body) {
            Ok(decoded) => (decoded.object, decoded.strict),
            Err(_) => {
                let decoded = yaml::decode(body)
                    .map_err(|why| Status::bad_request(format!("error decoding YAML: {why}")))?;
                (decoded.object, decoded.strict)
            }
        };
        let manager = first(&request.query, "fieldManager").unwrap_or("").to_owned();
        Ok(Self { object, manager, force: options.force, strict, validation: options.fields })
    }

    /// What is said of fields that are there twice, once the rest has gone well.
    pub fn report(&self, warnings: &mut Vec<String>) -> Result<(), Status> {
        if self.strict.is_empty() {
            return Ok(());
        }
        match self.validation {
            FieldValidation::Ignore => Ok(()),
            FieldValidation::Warn => {
                warnings.push(self.strict.join(", "));
                Ok(())
            }
            FieldValidation::Strict => {
                let why = self.strict.join(", ");
                Err(Status::bad_request(format!("error strict decoding YAML: {why}")))
            }
        }
    }
}

pub async fn apply(
    target: Target<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = WriteOptions::parse(&request.query, WriteKind::Apply)?;
    let config = Config::read(request, options)?;
    let mut write = Write::new(target, options.dry_run, warnings).by(Author::Applied);
    let done = update::run(&mut write, &mut Apply { target, config }).await?;
    update::answer(&write, done).await
}

struct Apply<'a> {
    target: Target<'a>,
    config: Config,
}

#[async_trait]
impl Change for Apply<'_> {
    async fn apply(
        &mut self,
        current: Option<&Object>,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let Self { target, config } = self;
        let mut object =
            fields::apply(*target, current, &config.object, &config.manager, config.force).await?;
        config.report(warnings)?;
        if let Some(schema) = &target.version.schema {
            schema.fill(&mut object).map_err(Status::bad_request)?;
        } else {
            // What fits the kind's merge types and is no object of it is one of Go's conversions.
            let expected = Expected { info: target.info, version: target.version };
            body::settle(expected, &mut object, false)
                .map_err(|why| Status::new(500, Reason::Unknown, why))?;
        }
        if current.is_some() {
            return Ok(object);
        }
        if !object.uid().is_empty() {
            let why = format!(
                "uid mismatch: the provided object specified uid {}, and no existing object was found",
                object.uid()
            );
            return Err(Status::conflict(target.about(), why));
        }
        update::check_name(&object, target.name)?;
        Ok(object)
    }

    fn may_create(&self) -> bool {
        true
    }
}
