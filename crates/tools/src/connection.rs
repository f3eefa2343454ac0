//! The way from a command to a cluster, in the version of the API that the cluster serves.
//! Addresses of different clusters are refused in `client/remote/identity.rs`.

use client::remote::{self, GrpcLink};
use client::{ApiVersion, ClientError, Db};

use super::{CommandError, TlsArgs, complain};
use crate::outage::{SLOW_AFTER, Watch};

/// A client, and what to say when its version is the reason for an error.
pub(crate) struct Connection {
    pub(crate) db: Db<GrpcLink>,
    pub(crate) version: ApiVersion,
    contradiction: Option<String>,
}

impl Connection {
    /// Connects to the cluster at `addresses`. Without a `given` version the cluster is asked.
    pub(crate) async fn open(
        tls: &TlsArgs,
        addresses: &str,
        given: Option<ApiVersion>,
        connections: usize,
    ) -> Result<Self, CommandError> {
        let dialer = tls.dialer(addresses.split(','))?;
        let link = match remote::link_over(&dialer, addresses, connections).await {
            Ok(link) => link,
            Err(error @ ClientError::Unreachable { .. }) => {
                let watch =
                    Watch::new(&dialer, addresses.split(',').map(str::to_owned).collect(), None);
                return Err(watch.with_outage(error.into()).await);
            }
            Err(error) => return Err(error.into()),
        };
        let served = link.api_version().await;
        if served.is_none() && given.is_none() {
            // A caller without a login learns nothing, and another version would not help.
            if let Err(refused @ ClientError::Refused { .. }) = link.placement().stores().await {
                return Err(refused.into());
            }
            let text = "no store says which version of the API it serves, so it is taken for 1";
            complain(format_args!("pontoon: {text}: --api-version names another"));
        }
        let (version, contradiction) = choose(given, served);
        Ok(Self { db: remote::client(link, version), version, contradiction })
    }

    /// Runs calls of the client. An error names the outage, or the contradiction between flag and
    /// cluster, that may have caused the error.
    pub(crate) async fn explain<T, E: Into<CommandError>>(
        &self,
        calls: impl Future<Output = Result<T, E>>,
    ) -> Result<T, CommandError> {
        let done = self.watch().explain(SLOW_AFTER, Box::pin(calls)).await;
        done.map_err(|error| match &self.contradiction {
            Some(contradiction) => CommandError::new(format_args!("{error} ({contradiction})")),
            None => error,
        })
    }

    /// The description of the present outage, if there is one.
    pub(crate) async fn outage(&self) -> Option<String> {
        let report = self.watch().ask(SLOW_AFTER).await.ok()?;
        report.is_outage().then(|| report.line())
    }

    fn watch(&self) -> Watch {
        let placement = self.db.link().placement();
        Watch::new(placement.dialer(), placement.known(), Some(placement.cluster_id()))
    }
}

/// The version to speak. A given one that the cluster does not serve is spoken all the same: a
/// cluster of version 2 may hold transactions of clients that speak version 1.
fn choose(given: Option<ApiVersion>, served: Option<ApiVersion>) -> (ApiVersion, Option<String>) {
    match (given, served) {
        (Some(given), Some(served)) if (given == ApiVersion::V2) != (served == ApiVersion::V2) => {
            let flag = name(given);
            let serves = name(served);
            let text =
                format!("--api-version {flag} is given, the cluster serves version {serves}");
            let text = text + ": leave the flag out";
            (given, Some(text))
        }
        // Requests to the two modes of version 1 are the same.
        (_, Some(served)) => (served, None),
        (given, None) => (given.unwrap_or_default(), None),
    }
}

fn name(version: ApiVersion) -> &'static str {
    match version {
        ApiVersion::V1 => "1",
        ApiVersion::V1Ttl => "1ttl",
        ApiVersion::V2 => "2",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_decides_on_the_version_and_a_flag_that_contradicts_it_is_named() {
        use ApiVersion::{V1, V1Ttl, V2};
        for (given, served, spoken) in [
            (None, Some(V2), V2),
            (None, Some(V1Ttl), V1Ttl),
            (Some(V2), Some(V2), V2),
            (Some(V1), Some(V1Ttl), V1Ttl),
            (None, None, V1),
            (Some(V2), None, V2),
        ] {
            assert_eq!(choose(given, served), (spoken, None), "{given:?} {served:?}");
        }
        let (spoken, text) = choose(Some(V1), Some(V2));
        let expected = "--api-version 1 is given, the cluster serves version 2: leave the flag out";
        assert_eq!((spoken, text.as_deref()), (V1, Some(expected)));
        assert!(choose(Some(V2), Some(V1Ttl)).1.is_some_and(|text| text.contains("version 1ttl")));
    }
}
