//! The regions of AWS, and the domains of their partitions.

/// The beginnings of the regions' names outside the main partition, and their domains.
const PARTITIONS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
    ("eu-isoe-", "cloud.adc-e.uk"),
];

const MAIN_DOMAIN: &str = "amazonaws.com";

/// The region that is given, or else that of the environment, which `of` looks into.
pub(super) fn chosen(given: &str, of: impl Fn(&str) -> Option<String>) -> String {
    let named = ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().filter_map(of);
    let mut regions = [given.to_owned()].into_iter().chain(named);
    regions.find(|region| !region.is_empty()).unwrap_or_else(|| "us-east-1".to_owned())
}

/// The region in `arn:PARTITION:SERVICE:REGION:…`.
pub(crate) fn of_arn(arn: &str) -> Option<&str> {
    arn.strip_prefix("arn:")?.split(':').nth(2).filter(|region| !region.is_empty())
}

fn other_domain(region: &str) -> Option<&'static str> {
    PARTITIONS.iter().find(|(start, _)| region.starts_with(start)).map(|(_, domain)| *domain)
}

/// The URL of a service in a region.
pub(crate) fn url(service: &str, region: &str) -> String {
    format!("https://{service}.{region}.{}", other_domain(region).unwrap_or(MAIN_DOMAIN))
}

/// The same if `object_store`, which knows the main partition alone, has to be told.
pub(super) fn other_url(service: &str, region: &str) -> Option<String> {
    other_domain(region).map(|_| url(service, region))
}

/// Whether the host is one of AWS.
pub(super) fn is_amazon(host: &str) -> bool {
    let mut domains = PARTITIONS.iter().map(|(_, domain)| *domain).chain([MAIN_DOMAIN]);
    domains.any(|domain| host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_comes_from_the_settings_an_arn_or_the_environment_and_names_its_domain() {
        let default = |name: &str| (name == "AWS_DEFAULT_REGION").then(|| "eu-west-1".to_owned());
        assert_eq!([chosen("r", default), chosen("", default)], ["r", "eu-west-1"]);
        assert_eq!(chosen("", |_| None), "us-east-1");
        assert_eq!(of_arn("arn:aws-cn:kms:cn-north-1:1234:key/a"), Some("cn-north-1"));
        assert_eq!(of_arn("alias/a:b:c"), None);
        assert_eq!(url("kms", "us-gov-west-1"), "https://kms.us-gov-west-1.amazonaws.com");
        assert_eq!(url("kms", "eusc-de-east-1"), "https://kms.eusc-de-east-1.amazonaws.eu");
        let china = other_url("s3", "cn-north-1").expect("another partition");
        assert!(china.ends_with("s3.cn-north-1.amazonaws.com.cn") && is_amazon(&china));
        assert!(other_url("s3", "eu-west-1").is_none() && !is_amazon("notamazonaws.com"));
    }
}
