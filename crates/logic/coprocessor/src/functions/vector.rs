//! Functions of vectors.

use super::shape::{Function, binary, unary};
use crate::error::{Error, Result, codes};
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::{Vector, VectorRef};

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::VecAsTextSig => unary::<Vector, _>(|_, vector| text(vector)),
        Sig::VecDimsSig => unary::<Vector, _>(|_, vector| vector.dimensions() as i64),
        Sig::VecL1DistanceSig => {
            binary::<Vector, Vector, _>(|_, a, b| sum(a, b, |a, b| (a - b).abs()))
        }
        Sig::VecL2DistanceSig => binary::<Vector, Vector, _>(|_, a, b| {
            sum(a, b, |a, b| (a - b) * (a - b)).map(f64::sqrt)
        }),
        Sig::VecNegativeInnerProductSig => {
            binary::<Vector, Vector, _>(|_, a, b| sum(a, b, |a, b| a * b).map(|product| -product))
        }
        Sig::VecCosineDistanceSig => binary::<Vector, Vector, _>(cosine_distance),
        Sig::VecL2NormSig => unary::<Vector, _>(|_, vector| norm(vector).sqrt()),
        Sig::CastVectorFloat32AsVectorFloat32 => {
            unary::<Vector, _>(|call, vector| match usize::try_from(call.result.length) {
                Ok(wanted) if wanted != vector.dimensions() => {
                    let has = vector.dimensions();
                    let text =
                        format!("vector has {has} dimensions, does not fit VECTOR({wanted})");
                    Err(Error::data(codes::UNKNOWN, text))
                }
                _ => Ok(Vector(vector.floats().collect())),
            })
        }
        _ => return None,
    })
}

/// `[1,2.5]`.
pub(super) fn text(vector: VectorRef<'_>) -> String {
    let floats: Vec<String> = vector.floats().map(|float| float.to_string()).collect();
    format!("[{}]", floats.join(","))
}

/// The sum over pairs of floats: each term is a float, their sum a double.
fn sum(a: VectorRef<'_>, b: VectorRef<'_>, term: impl Fn(f32, f32) -> f32) -> Result<f64> {
    if a.dimensions() != b.dimensions() {
        let a = a.dimensions();
        let b = b.dimensions();
        let text = format!("vectors have different dimensions: {a} and {b}");
        return Err(Error::data(codes::UNKNOWN, text));
    }
    Ok(a.floats().zip(b.floats()).map(|(a, b)| f64::from(term(a, b))).sum())
}

fn norm(vector: VectorRef<'_>) -> f64 {
    vector.floats().map(|float| f64::from(float) * f64::from(float)).sum()
}

/// NULL beside a vector of zeros.
fn cosine_distance(_: &super::Call<'_>, a: VectorRef<'_>, b: VectorRef<'_>) -> Result<Option<f64>> {
    let product = sum(a, b, |a, b| a * b)?;
    let similarity = product / (norm(a) * norm(b)).sqrt();
    Ok((!similarity.is_nan()).then(|| 1.0 - similarity.clamp(-1.0, 1.0)))
}
