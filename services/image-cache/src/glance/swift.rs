//! Swift temporary URLs of Glance images.

use ring::hmac;
use url::Url;
use uuid::Uuid;

use super::SwiftConfig;

/// Signs temporary URLs.
pub(super) struct Swift {
    pub(super) config: SwiftConfig,
    pub(super) endpoint: Url,
    pub(super) key: hmac::Key,
}

impl Swift {
    /// A URL from which anybody can download the image for a while. `now` is in seconds since 1970.
    pub(super) fn temporary_url(&self, image: Uuid, project_id: &str, now: u64) -> String {
        let account = self.config.account.clone().unwrap_or_else(|| format!("AUTH_{project_id}"));
        let account = if account.is_empty() { account } else { format!("/{account}") };
        let path = format!("/v1{account}/{}/{image}", self.container(image));
        let expires = now.saturating_add(self.config.duration_seconds);
        // The endpoint's own path, such as RadosGW's `/swift`, is not signed.
        let signature =
            hex::encode(hmac::sign(&self.key, format!("GET\n{expires}\n{path}").as_bytes()));
        let endpoint = self.endpoint.as_str().trim_end_matches('/');
        format!("{endpoint}{path}?temp_url_sig={signature}&temp_url_expires={expires}")
    }

    /// With a seed, Glance appends that many digits of the id to the container's name, with the hyphens among them.
    fn container(&self, image: Uuid) -> String {
        let (name, seed) = (&self.config.container, self.config.multiple_containers_seed);
        if seed == 0 {
            return name.clone();
        }
        let id = image.to_string();
        let hyphens = id.chars().take(seed).filter(|it| *it == '-').count();
        format!("{name}_{}", id.chars().take(seed + hyphens).collect::<String>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn swift(account: Option<&str>, seed: usize, endpoint: &str) -> Swift {
        let config = SwiftConfig {
            endpoint_url: endpoint.to_owned(),
            account: account.map(str::to_owned),
            container: "glance".to_owned(),
            multiple_containers_seed: seed,
            temp_url_key_file: "key".into(),
            duration_seconds: 1200,
        };
        Swift {
            config,
            endpoint: endpoint.parse().unwrap(),
            key: hmac::Key::new(hmac::HMAC_SHA256, b"correcthorsebatterystaple"),
        }
    }

    const IMAGE: Uuid = uuid::uuid!("757274c4-2856-4bd2-bb20-9a4a231e187b");

    /// The expected signature was computed by python-swiftclient 4.11.
    #[test]
    fn temporary_url_matches_swiftclient() {
        let project = "a422b2-91f3-2f46-74b7-d7c9e8958f5d30";
        let signed = format!(
            "/v1/AUTH_{project}/glance/{IMAGE}?temp_url_sig=3e613a3a961ff45a35b28ef47f6a51b640e8b81137472f5a53753e3fa2198c45&temp_url_expires=1900000000"
        );
        for endpoint in ["http://swift", "http://radosgw/swift"] {
            assert_eq!(
                swift(None, 0, endpoint).temporary_url(IMAGE, project, 1_900_000_000 - 1200),
                format!("{endpoint}{signed}")
            );
        }
        assert!(
            swift(Some(""), 0, "http://a")
                .temporary_url(IMAGE, project, 0)
                .starts_with("http://a/v1/glance/")
        );
    }

    #[test]
    fn container_takes_the_seed_from_the_id() {
        for (seed, name) in [(2, "glance_75"), (8, "glance_757274c4"), (9, "glance_757274c4-2")] {
            assert_eq!(swift(None, seed, "http://a").container(IMAGE), name);
        }
    }
}
