//! The store of S3 and of its compatibles: the address of a bucket, keys, checksums, plain DELETE.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use object_store::aws::{
    AmazonS3, AmazonS3Builder, AwsAuthorizer, AwsCredential, AwsCredentialProvider, Checksum,
};
use object_store::client::{HttpClient, HttpConnector, HttpRequest, HttpRequestBody};
use object_store::path::Path;
use object_store::{ObjectStore, PutOptions, PutPayload, PutResult, StaticCredentialProvider};

use crate::cloud_store::CloudStore;
use crate::connection::{Connection, Source, client_options, is_host_label, variables};
use crate::error::{Error, Result};

const KEYS: [&str; 3] = ["access_key_id", "secret_key", "token"];
/// The variables of keys, of web identity, of containers and of instance roles.
const VARIABLES: [&str; 11] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_ENDPOINT_URL_STS",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_METADATA_ENDPOINT",
];

/// The requests to a bucket that object_store does not make as compatible stores need them.
#[derive(Debug)]
pub(crate) struct Bucket {
    url: String,
    region: String,
    /// `None` if requests are not signed.
    credentials: Option<AwsCredentialProvider>,
    client: HttpClient,
    /// The same store with checksums, while it is not known whether it takes them.
    with_checksums: Option<AmazonS3>,
    needs_checksums: AtomicBool,
}

pub(crate) fn s3(bucket: &str, connection: &Connection<'_>) -> Result<CloudStore> {
    let others = ["region", "endpoint_url", "virtual_hosted_style", "checksum"];
    connection.check(&[&KEYS[..], &others].concat())?;
    let uses_machine = connection.uses_machine(&KEYS)?;
    let region = region(connection, uses_machine)?;
    let is_virtual = connection.flag("virtual_hosted_style")?;
    let endpoint =
        connection.endpoint("endpoint_url", is_virtual.filter(|on| *on).and(Some(bucket)))?;
    let url = match (connection.source, endpoint, is_virtual) {
        // An administrator may give a bucket any address, such as a host name of its own.
        (Source::Settings, Some(endpoint), Some(true)) => endpoint.to_owned(),
        _ => bucket_url(bucket, &region, endpoint, is_virtual)?,
    };
    let (options, connector) = (client_options(endpoint), connection.connector()?);
    // In this style object_store takes the endpoint as the address of the bucket.
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(&region)
        .with_virtual_hosted_style_request(true)
        .with_endpoint(&url)
        .with_client_options(options.clone())
        .with_http_connector(connector)
        .with_retry(connection.retries()?);
    let [key_id, secret_key, token] = KEYS.map(|name| connection.text(name).map(str::to_owned));
    if key_id.is_some() != secret_key.is_some() {
        return Err(Error::invalid("access_key_id and secret_key belong together"));
    }
    let is_signed = uses_machine || key_id.is_some();
    if uses_machine {
        for (name, value) in variables(&VARIABLES) {
            builder = builder.with_config(name.parse()?, value);
        }
    } else {
        // Also without keys, or object_store would look for those of the machine.
        let (key_id, secret_key) = (key_id.unwrap_or_default(), secret_key.unwrap_or_default());
        let given = StaticCredentialProvider::new(AwsCredential { key_id, secret_key, token });
        builder = builder.with_credentials(Arc::new(given)).with_skip_signature(!is_signed);
    }
    let checked = builder.clone().with_checksum_algorithm(Checksum::SHA256);
    let (store, with_checksums) = match (connection.flag("checksum")?, endpoint) {
        (Some(true), _) | (None, None) => (checked.build()?, None),
        (Some(false), _) => (builder.build()?, None),
        (None, Some(_)) => {
            let store = builder.build()?;
            let checked = checked.with_credentials(Arc::clone(store.credentials()));
            (store, Some(checked.build()?))
        }
    };
    let bucket = Bucket {
        url,
        region,
        credentials: is_signed.then(|| Arc::clone(store.credentials())),
        client: connector.connect(&options)?,
        with_checksums,
        needs_checksums: AtomicBool::new(false),
    };
    Ok(CloudStore::new(store, Some(bucket)))
}

fn region(connection: &Connection<'_>, uses_machine: bool) -> Result<String> {
    let of_machine =
        || variables(&["AWS_DEFAULT_REGION", "AWS_REGION"]).pop().map(|(_, name)| name);
    let region = connection.text("region").map(str::to_owned);
    let region = region.or_else(|| uses_machine.then(of_machine).flatten());
    let region = region.unwrap_or_else(|| "us-east-1".to_owned());
    if !is_host_label(&region) {
        return Err(Error::invalid("region is no name of a region"));
    }
    Ok(region)
}

/// Returns the URL that the paths of objects follow. It always names the bucket.
fn bucket_url(
    bucket: &str,
    region: &str,
    endpoint: Option<&str>,
    is_virtual: Option<bool>,
) -> Result<String> {
    let Some(endpoint) = endpoint else {
        // Amazon's certificate does not cover the host of a bucket with a dot in its name.
        return Ok(match is_virtual.unwrap_or(!bucket.contains('.')) {
            true => format!("https://{bucket}.s3.{region}.amazonaws.com"),
            false => format!("https://s3.{region}.amazonaws.com/{bucket}"),
        });
    };
    if is_virtual != Some(true) {
        return Ok(format!("{endpoint}/{bucket}"));
    }
    let (scheme, rest) = endpoint.split_once("://").unwrap_or(("https", endpoint));
    let host = rest.split([':', '/']).next().unwrap_or_default();
    let is_address = host.parse::<Ipv4Addr>().is_ok() || host.starts_with('[');
    let is_in_host = host
        .strip_prefix(bucket)
        .is_some_and(|rest| rest.starts_with('.') || (rest.is_empty() && bucket.contains('.')));
    if (is_in_host && !is_address) || rest.split_once('/').is_some_and(|(_, path)| path == bucket) {
        return Ok(endpoint.to_owned());
    }
    if is_address {
        let error = Error::invalid("virtual_hosted_style needs an endpoint_url with a host name");
        return Err(error.hint("leave virtual_hosted_style out"));
    }
    Ok(format!("{scheme}://{bucket}.{rest}"))
}

impl Bucket {
    /// Writes an object, with a checksum once the store has asked for one, as Object Lock does.
    pub(crate) async fn put(
        &self,
        store: &dyn ObjectStore,
        path: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> object_store::Result<PutResult> {
        let Some(with_checksums) = &self.with_checksums else {
            return store.put_opts(path, payload, options).await;
        };
        if !self.needs_checksums.load(Ordering::Relaxed) {
            match store.put_opts(path, payload.clone(), options.clone()).await {
                Err(error) if asks_for_checksum(&error) => {
                    self.needs_checksums.store(true, Ordering::Relaxed);
                }
                outcome => return outcome,
            }
        }
        with_checksums.put_opts(path, payload, options).await
    }

    /// Removes an object. object_store would send `DeleteObjects`, which some stores lack.
    pub(crate) async fn delete(&self, path: &Path) -> object_store::Result<()> {
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = "DELETE".parse().map_err(failed)?;
        *request.uri_mut() = format!("{}/{}", self.url, encoded(path)).parse().map_err(failed)?;
        if let Some(credentials) = &self.credentials {
            let credential = credentials.get_credential().await?;
            AwsAuthorizer::new(&credential, "s3", &self.region).authorize(&mut request, None);
        }
        let status = self.client.execute(request).await.map_err(failed)?.status();
        let (path, source) =
            (path.to_string(), format!("DELETE of {path} is answered {status}").into());
        match status.as_u16() {
            200..300 | 404 => Ok(()),
            401 | 403 => Err(object_store::Error::PermissionDenied { path, source }),
            _ => Err(object_store::Error::Generic { store: "S3", source }),
        }
    }
}

fn asks_for_checksum(error: &object_store::Error) -> bool {
    // object_store has the store's answer only in its message.
    let message = error.to_string().to_ascii_lowercase();
    message.contains("content-md5") || message.contains("x-amz-checksum")
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> object_store::Error {
    object_store::Error::Generic { store: "S3", source: Box::new(error) }
}

/// Encodes a path as signatures of version 4 need it.
fn encoded(path: &Path) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    path.as_ref().bytes().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_of_a_bucket_names_the_bucket_once() {
        for (bucket, endpoint, is_virtual, url) in [
            ("b", None, None, Some("https://b.s3.r.amazonaws.com")),
            ("b.c", None, None, Some("https://s3.r.amazonaws.com/b.c")),
            ("b", Some("http://s3.test:9000"), None, Some("http://s3.test:9000/b")),
            ("b", Some("http://s3.test:9000"), Some(true), Some("http://b.s3.test:9000")),
            ("b", Some("http://b.s3.test"), Some(true), Some("http://b.s3.test")),
            ("b", Some("http://bb.s3.test"), Some(true), Some("http://b.bb.s3.test")),
            ("b", Some("http://127.0.0.1/b"), Some(true), Some("http://127.0.0.1/b")),
            ("127", Some("http://127.0.0.1"), Some(true), None),
        ] {
            assert_eq!(bucket_url(bucket, "r", endpoint, is_virtual).ok().as_deref(), url);
        }
    }
}
