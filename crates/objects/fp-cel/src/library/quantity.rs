//! `quantity(..)`: Kubernetes resource quantities (`library/quantity.go`).

use fp_go::quantity::Quantity;

use super::arguments::{LibraryType, int, opaque, text};
use super::costs::{nominal, traverse};
use crate::error::EvalError;
use crate::function::{Call, Function, Overload};
use crate::types::Type;
use crate::value::Val;

impl LibraryType for Quantity {
    const NAME: &'static str = "kubernetes.Quantity";
}

const QUANTITY: Type = Type::Opaque(Quantity::NAME);

pub fn functions() -> Vec<Function> {
    let from_text =
        |id, result, call| traverse(Overload::global(id, &[Type::String], result, call));
    let getter = |name, id, result, call: Call| {
        Function::new(name, vec![nominal(Overload::member(id, &[QUANTITY], result, call))])
    };
    let compare = |name, id, result, call: Call| {
        let overload = Overload::member(id, &[QUANTITY, QUANTITY], result, call);
        Function::new(name, vec![nominal(overload)])
    };
    let sum = |name, ids: [&'static str; 2], call: Call| {
        let with_quantity = Overload::member(ids[0], &[QUANTITY, QUANTITY], QUANTITY, call);
        let with_int = Overload::member(ids[1], &[QUANTITY, Type::Int], QUANTITY, call);
        Function::new(name, vec![nominal(with_quantity), nominal(with_int)])
    };
    vec![
        Function::new(
            "quantity",
            vec![from_text("string_to_quantity", QUANTITY, |_, args| {
                let parsed = Quantity::parse(text(args, 0)?);
                parsed.map(Val::opaque).map_err(|reason| EvalError::new(reason.to_string()))
            })],
        ),
        Function::new(
            "isQuantity",
            vec![from_text("is_quantity_string", Type::Bool, |_, args| {
                Ok(Val::Bool(Quantity::parse(text(args, 0)?).is_ok()))
            })],
        ),
        Function::new(
            "sign",
            vec![nominal(Overload::global("quantity_sign", &[QUANTITY], Type::Int, |_, args| {
                Ok(Val::Int(i64::from(opaque::<Quantity>(args, 0)?.signum())))
            }))],
        ),
        compare("isGreaterThan", "quantity_is_greater_than", Type::Bool, |_, args| {
            Ok(Val::Bool(opaque::<Quantity>(args, 0)? > opaque(args, 1)?))
        }),
        compare("isLessThan", "quantity_is_less_than", Type::Bool, |_, args| {
            Ok(Val::Bool(opaque::<Quantity>(args, 0)? < opaque(args, 1)?))
        }),
        compare("compareTo", "quantity_compare_to", Type::Int, |_, args| {
            Ok(Val::Int(opaque::<Quantity>(args, 0)?.cmp(opaque(args, 1)?) as i64))
        }),
        getter("asApproximateFloat", "quantity_get_float", Type::Double, |_, args| {
            Ok(Val::Double(opaque::<Quantity>(args, 0)?.approximate_f64()))
        }),
        getter("asInteger", "quantity_get_int", Type::Int, |_, args| {
            let int = opaque::<Quantity>(args, 0)?.as_i64().map(Val::Int);
            int.ok_or_else(|| EvalError::new("cannot convert value to integer"))
        }),
        getter("isInteger", "quantity_is_integer", Type::Bool, |_, args| {
            Ok(Val::Bool(opaque::<Quantity>(args, 0)?.as_i64().is_some()))
        }),
        sum("add", ["quantity_add", "quantity_add_int"], |_, args| combine(args, Quantity::plus)),
        sum("sub", ["quantity_sub", "quantity_sub_int"], |_, args| combine(args, Quantity::minus)),
    ]
}

type Combine = fn(&Quantity, &Quantity) -> Result<Quantity, fp_go::quantity::Error>;

fn combine<'a>(args: &[Val<'a>], combine: Combine) -> Result<Val<'a>, EvalError> {
    let left: &Quantity = opaque(args, 0)?;
    let result = match int(args, 1) {
        Ok(right) => combine(left, &Quantity::from_i64(right)),
        Err(_) => combine(left, opaque(args, 1)?),
    };
    result.map(Val::opaque).map_err(|reason| EvalError::new(reason.to_string()))
}
