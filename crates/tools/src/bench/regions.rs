//! Many regions: cuts the key space of a server into pieces, by `SplitRegions` of its placement
//! driver, as a client would.

use client::remote::Placement;

use super::RegionsArgs;
use crate::CommandError;

/// Keys in one call.
const KEYS_A_CALL: usize = 250;

/// Cuts at so many keys; returns how many regions that made.
pub(super) async fn cut(args: &RegionsArgs) -> Result<usize, CommandError> {
    let dialer = args.tls.dialer(args.addr.split(','))?;
    let placement = Placement::connect_over(&dialer, &args.addr).await?;
    // In the form of transactions' keys, whose clients could not read other borders.
    let border = |number| base::codec::encode_bytes(format!("region:{number:010}").as_bytes());
    let keys: Vec<bytes::Bytes> = (0..args.count).map(|number| border(number).into()).collect();
    let mut made = 0;
    for keys in keys.chunks(KEYS_A_CALL) {
        made += placement.split(keys).await?;
    }
    Ok(made)
}
