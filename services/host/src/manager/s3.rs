//! Copies the newest backup to S3. Nothing is deleted there, so that the key needs no such right.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_domain::site::settings;
use bessemer_runtime::proxy::{Proxy, ProxyChoice};
use bessemer_runtime::site_files::SiteFiles;
use md5::{Digest, Md5};
use reqwest::header::{CONTENT_LENGTH, ETAG};
use reqwest::{RequestBuilder, Response, Url};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio::time::sleep;

use super::{INTERVAL, Manager, backups};
use crate::Error;
use crate::pki::CA_FILE;
use crate::plan::rotation::BACKUP_LOGIN;

const TASK: &str = "backup copy";

const RETRY_DELAY: Duration = Duration::from_secs(60);
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(900);

/// A request may take this long, and the time of its bytes at the lowest rate.
const TIMEOUT: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: u64 = 100 << 10;

/// A change of any field causes a new attempt.
#[derive(PartialEq)]
struct Upload {
    url: String,
    region: String,
    credentials: Option<String>,
    file: String,
    /// Sorts by revision, whatever the clocks said.
    object: String,
}

pub(super) async fn run(manager: Arc<Manager>) -> Result<(), Error> {
    let directory = manager.dirs.var().join("backups");
    let wanted = || {
        let view = manager.view()?;
        let url = view.site.setting(settings::BACKUP_S3_URL)?;
        let newest = backups::list(&directory, &backups::suffix(&view)).into_iter().max()?;
        Some(Upload {
            url,
            region: view.site.setting(settings::BACKUP_S3_REGION)?,
            credentials: manager.dirs.read(BACKUP_LOGIN).ok().flatten(),
            object: format!("{}/{:012}-{}", view.history, newest.revision, newest.name),
            file: newest.name,
        })
    };
    loop {
        let upload = wanted();
        let mut result = Ok(());
        if let Some(upload) = &upload {
            manager.warn(TASK, Some("the newest backup is not in S3 yet".to_owned()));
            result = upload.run(&manager, &directory).await;
        }
        let delay = if result.is_ok() { Duration::MAX } else { RETRY_DELAY };
        manager.report(TASK, result);
        manager.warn(TASK, None);
        let until_changed = async {
            while wanted() == upload {
                sleep(INTERVAL).await;
            }
        };
        tokio::time::timeout(delay, until_changed).await.ok();
    }
}

/// Reads one profile of AWS's `credentials` file, or a file of its environment variables.
fn parse_credentials(text: &str) -> Option<Credentials> {
    let value = |name: &str| {
        let pairs =
            text.lines().filter_map(|it| it.trim().trim_start_matches("export ").split_once('='));
        let mut found = pairs.filter(|(key, _)| key.trim().eq_ignore_ascii_case(name));
        let value = found.next()?.1.trim().trim_matches(['"', '\'']);
        (!value.is_empty() && found.next().is_none()).then_some(value)
    };
    let id = value("aws_access_key_id")?;
    let secret = value("aws_secret_access_key")?;
    Some(match value("aws_session_token") {
        Some(token) => Credentials::new_with_token(id, secret, token),
        None => Credentials::new(id, secret),
    })
}

/// The size and MD5 of a file, and the file at its start.
async fn measure(path: &Path) -> std::io::Result<(u64, Vec<u8>, File)> {
    let mut file = File::open(path).await?;
    let mut md5 = Md5::new();
    let mut buffer = Vec::with_capacity(1 << 20);
    while file.read_buf(&mut buffer).await? > 0 {
        md5.update(&buffer);
        buffer.clear();
    }
    file.rewind().await?;
    Ok((file.metadata().await?.len(), md5.finalize().to_vec(), file))
}

impl Upload {
    fn failed(&self, reason: impl ToString) -> Error {
        Error::Upload { url: self.url.clone(), reason: reason.to_string() }
    }

    fn bucket_and_key(&self) -> Result<(Bucket, String), Error> {
        let mut url: Url = self.url.parse().map_err(|it| self.failed(it))?;
        let mut segments = url.path().split('/').filter(|it| !it.is_empty());
        let name = segments.next().unwrap_or_default().to_owned();
        let key = segments.chain([self.object.as_str()]).collect::<Vec<_>>().join("/");
        url.set_path("/");
        let bucket = Bucket::new(url, UrlStyle::Path, name, self.region.clone());
        Ok((bucket.map_err(|it| self.failed(it))?, key))
    }

    async fn run(&self, manager: &Manager, directory: &Path) -> Result<(), Error> {
        let credentials =
            self.credentials.as_deref().and_then(parse_credentials).ok_or_else(|| {
                let reason =
                    "must exist, and set aws_access_key_id and aws_secret_access_key once each";
                Error::invalid(manager.dirs.file(BACKUP_LOGIN).display(), reason)
            })?;
        let (bucket, key) = self.bucket_and_key()?;
        let path = directory.join(&self.file);
        // A file that was damaged since must not replace its good copy.
        manager.checks.backup(&path).await.map_err(|it| Error::Backup(it.to_string()))?;
        let (size, md5, file) = measure(&path).await.map_err(Error::file("read", &path))?;
        let files = SiteFiles::beside(Some(&manager.dirs.file(CA_FILE)));
        let site = manager.view().map(|it| it.site).unwrap_or_default();
        let client = ProxyChoice::new(Proxy::default(), files)
            .choose(site.proxy())
            .apply(bessemer_runtime::http_client())
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(TIMEOUT)
            .timeout(TIMEOUT + Duration::from_secs(size / BYTES_PER_SECOND_MIN))
            .build()
            .map_err(|it| self.failed(it))?;

        let mut put = bucket.put_object(Some(&credentials), &key);
        put.headers_mut().insert("content-md5", BASE64.encode(&md5));
        let put =
            client.put(put.sign(SIGNATURE_VALIDITY)).header("content-md5", BASE64.encode(&md5));
        let stored = self.send(put.header(CONTENT_LENGTH, size).body(file)).await?;
        // The tag of an object that the store has encrypted is not its MD5.
        if stored.headers().get(ETAG).is_none_or(|it| *it != format!("\"{}\"", hex::encode(&md5))) {
            let head = bucket.head_object(Some(&credentials), &key).sign(SIGNATURE_VALIDITY);
            if self.send(client.head(head)).await?.headers().get(CONTENT_LENGTH)
                != Some(&size.into())
            {
                return Err(self.failed("the server accepted the object, and does not have it"));
            }
        }
        tracing::info!(url = self.url, key, "backup copied");
        Ok(())
    }

    /// No error holds the signed URL, which a store may also quote in its response.
    async fn send(&self, request: RequestBuilder) -> Result<Response, Error> {
        let sent = request.send().await;
        let mut response =
            sent.map_err(|it| self.failed(bessemer_runtime::chain(&it.without_url())))?;
        if response.status().is_success() {
            return Ok(response);
        }
        let body = response.chunk().await.ok().flatten().unwrap_or_default();
        let body = String::from_utf8_lossy(&body);
        let element = |tag| Some(format!(": {:.300}", body.split_once(tag)?.1.split_once('<')?.0));
        let details: String = ["<Code>", "<Message>"].into_iter().filter_map(element).collect();
        Err(self.failed(format!("{}{details}", response.status())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_read_in_both_forms_and_never_guessed() {
        let profile = "[default]\naws_access_key_id = id\naws_secret_access_key=a/b=\n";
        let variables = "export AWS_ACCESS_KEY_ID='id'\nAWS_SECRET_ACCESS_KEY=\"a/b=\"";
        for text in [profile, variables] {
            assert_eq!(parse_credentials(text), Some(Credentials::new("id", "a/b=")));
        }
        for text in ["", "aws_access_key_id = id", &profile.repeat(2)] {
            assert_eq!(parse_credentials(text), None);
        }
    }
}
