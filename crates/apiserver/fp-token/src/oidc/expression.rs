//! The CEL expressions of an issuer, which see either `claims` or `user`.
//!
//! Source: apiserver's `authentication/cel`.

use std::sync::{Arc, LazyLock};

use fp_auth::User;
use fp_cel::check::Variable;
use fp_cel::decl::{DeclKind, Field, ListKind, ObjectDecl, unescape};
use fp_cel::library::Library;
use fp_cel::limits::Limits;
use fp_cel::program::CompileBudget;
use fp_cel::syntax::ast::{Ast, ExprKind, Id, Literal};
use fp_cel::value::{read, read_any};
use fp_cel::{Decl, Env, Program, Type, Val};
use fp_go::Budget;
use fp_go::regexp::Patterns;
use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};
use serde_json::json;

/// The maximum total cost of the expressions for one token. It takes a few milliseconds, and is
/// spent before the caller is known and can be charged.
const COST_MAX: u64 = 100_000;

static USER: LazyLock<Decl> = LazyLock::new(|| {
    let decl = |kind| Arc::new(Decl::new(kind));
    let strings = || decl(DeclKind::List(ListKind::Atomic, Some(decl(DeclKind::String))));
    let fields = [
        ("extra", decl(DeclKind::Map(strings()))),
        ("groups", strings()),
        ("uid", decl(DeclKind::String)),
        ("username", decl(DeclKind::String)),
    ];
    let fields =
        fields.map(|(name, decl)| Field { name: name.into(), escaped: Some(name.into()), decl });
    let object = ObjectDecl {
        name: "kubernetes.UserInfo".into(),
        fields: fields.into(),
        has_properties: true,
    };
    Decl::new(DeclKind::Object(Arc::new(object)))
});

#[derive(Clone, Copy)]
pub enum Input {
    Claims,
    User,
}

pub struct Expression {
    pub text: String,
    program: Program,
    input: Input,
    /// The names of the claims that the expression selects directly.
    claims: Vec<Arc<str>>,
}

/// Compiles the expressions of one issuer, and collects the errors.
pub struct Compiler {
    budget: CompileBudget,
    pub errors: Vec<FieldError>,
}

/// Evaluates expressions for one token, within one budget.
pub struct Evaluator {
    claims: Value,
    user: Value,
    cost_left: u64,
    patterns: Patterns,
}

impl Compiler {
    pub fn new(budget: &Budget) -> Self {
        let mut compile_budget = CompileBudget::default();
        compile_budget.patterns = Patterns::new(budget);
        Self { budget: compile_budget, errors: Vec::new() }
    }

    pub fn compile(&mut self, text: &str, input: Input, path: &Path<'_>) -> Option<Expression> {
        if text.is_empty() {
            self.errors.push(FieldError::required(path, ""));
            return None;
        }
        let variable = match input {
            Input::Claims => Variable { name: "claims", ty: Type::map(Type::String, Type::Dyn) },
            Input::User => Variable { name: "user", ty: USER.ty() },
        };
        let (library, variables) = (Library::kubernetes(), &[variable]);
        match Program::compile(text, &Env { library, variables, root: None, budget: &self.budget })
        {
            Ok(program) => {
                let claims = fp_cel::syntax::parse(text).0.map(|ast| selected_claims(&ast));
                Some(Expression {
                    text: text.to_owned(),
                    program,
                    input,
                    claims: claims.unwrap_or_default(),
                })
            }
            Err(error) => {
                self.errors.push(FieldError::invalid(
                    path,
                    text,
                    format!("compilation failed: {error}"),
                ));
                None
            }
        }
    }

    pub fn compile_rule(
        &mut self,
        text: &str,
        input: Input,
        path: &Path<'_>,
    ) -> Option<Expression> {
        let expression = self.compile(text, input, path)?;
        if !matches!(expression.program.ty(), Type::Bool | Type::Dyn) {
            self.errors.push(FieldError::invalid(path, text, "must evaluate to bool"));
        }
        Some(expression)
    }
}

impl Expression {
    pub fn selects(&self, claim: &str) -> bool {
        self.claims.iter().any(|selected| **selected == *claim)
    }
}

impl Evaluator {
    pub fn new(claims: &Object, budget: &Budget) -> Self {
        let mut claims = Value::Object(claims.clone());
        convert_numbers(&mut claims);
        Self { claims, user: Value::Null, cost_left: COST_MAX, patterns: Patterns::new(budget) }
    }

    pub fn set_user(&mut self, User { name, uid, groups, extra, .. }: &User) {
        self.user = json!({"username": name, "uid": uid, "groups": groups, "extra": extra});
    }

    pub fn bool(&mut self, expression: &Expression) -> Result<bool, String> {
        let read = |value: &Val<'_>| if let Val::Bool(value) = value { Some(*value) } else { None };
        self.evaluate(expression, "a boolean", read)
    }

    pub fn string(&mut self, expression: &Expression) -> Result<String, String> {
        self.evaluate(expression, "a string", |value| value.as_str().map(str::to_owned))
    }

    /// Returns the non-empty strings of a string, a list or null.
    pub fn strings(&mut self, expression: &Expression) -> Result<Vec<String>, String> {
        let read = |value: &Val<'_>| {
            let items = match value {
                Val::Null => Vec::new(),
                Val::List(list) => list.to_vec().ok()?,
                one => vec![one.clone()],
            };
            // A list can repeat one large string cheaply, so check the size before copying.
            let texts: Vec<&str> = items.iter().map(Val::as_str).collect::<Option<_>>()?;
            let bytes: usize = texts.iter().map(|text| text.len()).sum();
            let texts = texts.into_iter().filter(|text| !text.is_empty());
            (bytes <= fp_auth::login::TOKEN_BYTES_MAX * 2)
                .then(|| texts.map(str::to_owned).collect())
        };
        self.evaluate(expression, "a string or a list of strings of at most 32 KiB", read)
    }

    fn evaluate<T>(
        &mut self,
        expression: &Expression,
        expected: &str,
        convert: impl FnOnce(&Val<'_>) -> Option<T>,
    ) -> Result<T, String> {
        // `claims.a__dot__b` is the way to select the claim `a.b`.
        for escaped in expression.claims.iter().filter(|name| name.contains("__")) {
            if let Some(value) = unescape(escaped).and_then(|name| self.claims.get(&*name)).cloned()
            {
                self.claims[&**escaped] = value;
            }
        }
        let describe = |error| format!("expression '{}' failed: {error}", expression.text);
        let input = [match expression.input {
            Input::Claims => read_any(&self.claims),
            Input::User => read(&self.user, &USER).map_err(describe)?,
        }];
        let limits = Limits { cost_max: self.cost_left, ..Limits::per_call(&self.patterns) };
        let (result, cost) = expression.program.eval(&input, &limits);
        self.cost_left = self.cost_left.saturating_sub(cost);
        convert(&result.map_err(describe)?)
            .ok_or_else(|| format!("expression '{}' must return {expected}", expression.text))
    }
}

/// Makes every number a double, because Go decodes claims that way.
fn convert_numbers(value: &mut Value) {
    match value {
        Value::Number(number) => *value = number.as_f64().into(),
        Value::Array(items) => items.iter_mut().for_each(convert_numbers),
        Value::Object(fields) => fields.values_mut().for_each(convert_numbers),
        _ => {}
    }
}

/// Finds `claims.name` and `claims.?name`.
fn selected_claims(ast: &Ast) -> Vec<Arc<str>> {
    let is_claims = |id: Id| matches!(ast.kind(id), ExprKind::Ident(name) if &**name == "claims");
    let selected = |id| match ast.kind(Id(id)) {
        ExprKind::Select { operand, field, .. } if is_claims(*operand) => Some(field.clone()),
        ExprKind::Call { function, args, .. } if &**function == "_?._" && is_claims(args[0]) => {
            match ast.kind(args[1]) {
                ExprKind::Literal(Literal::String(field)) => Some(field.clone()),
                _ => None,
            }
        }
        _ => None,
    };
    let mut names: Vec<_> = (0..ast.len() as u32).filter_map(selected).collect();
    names.sort_unstable();
    names.dedup();
    names
}
