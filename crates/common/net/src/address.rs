//! Addresses as people and servers write them.

/// `host:port` of an address that may be a URL.
pub fn host_and_port(url: &str) -> &str {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    let address = address.split('/').next().unwrap_or(address);
    // Nodes have no users, and addresses appear in errors and in the log.
    address.rsplit_once('@').map_or(address, |(_, address)| address)
}

/// The host of `host:port`, an IPv6 address without its brackets.
pub fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_taken_out_of_urls() {
        for (url, address, name) in [
            ("db-1:2379", "db-1:2379", "db-1"),
            ("https://db-1:2379/pd", "db-1:2379", "db-1"),
            ("https://user:password@db-1:2379", "db-1:2379", "db-1"),
            ("http://[2001:db8::1]:2379/", "[2001:db8::1]:2379", "2001:db8::1"),
        ] {
            assert_eq!((host_and_port(url), host(address)), (address, name));
        }
    }
}
