//! The stores of Google Cloud Storage and Azure.
//!
//! Without keys, requests are not signed. Such a store gets an empty credential: without any,
//! object_store looks for those of the machine, and uses them for writes to GCS.

use std::sync::Arc;

use object_store::StaticCredentialProvider;
use object_store::azure::{AzureCredential, MicrosoftAzureBuilder};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};

use crate::cloud_store::CloudStore;
use crate::connection::{Connection, client_options, variables};
use crate::error::{Error, Result};

/// The variables of a service principal and of workload identity.
const AZURE_VARIABLES: [&str; 5] = [
    "AZURE_CLIENT_ID",
    "AZURE_CLIENT_SECRET",
    "AZURE_TENANT_ID",
    "AZURE_FEDERATED_TOKEN_FILE",
    "AZURE_AUTHORITY_HOST",
];

pub(crate) fn gcs(bucket: &str, connection: &Connection<'_>) -> Result<CloudStore> {
    connection.check(&["gcs_base_url", "disable_oauth", "client_email", "private_key"])?;
    let endpoint = connection.endpoint("gcs_base_url", None)?;
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_client_options(client_options(endpoint))
        .with_http_connector(connection.connector()?)
        .with_retry(connection.retries()?);
    if let Some(endpoint) = endpoint {
        builder = builder.with_base_url(endpoint);
    }
    let uses_machine = connection.uses_machine(&["client_email", "private_key"])?;
    let is_signed = connection.flag("disable_oauth")? != Some(true);
    builder = match (connection.text("client_email"), connection.text("private_key")) {
        (Some(email), Some(key)) if is_signed => {
            let account = serde_json::json!({
                "client_email": email,
                "private_key": key,
                "private_key_id": "",
                "disable_oauth": false,
            });
            builder.with_service_account_key(account.to_string())
        }
        (None, None) if uses_machine && is_signed => {
            match variables(&["GOOGLE_APPLICATION_CREDENTIALS"]).pop() {
                Some((_, path)) => builder.with_application_credentials(path),
                None => builder,
            }
        }
        (None, None) | (Some(_), Some(_)) => {
            let empty = StaticCredentialProvider::new(GcpCredential { bearer: String::new() });
            builder.with_credentials(Arc::new(empty)).with_skip_signature(true)
        }
        _ => return Err(Error::invalid("client_email and private_key belong together")),
    };
    Ok(CloudStore::new(builder.build()?, None))
}

pub(crate) fn azure(container: &str, connection: &Connection<'_>) -> Result<CloudStore> {
    connection.check(&["account", "access_key", "bearer_token", "use_emulator", "endpoint_url"])?;
    let account = connection.account()?;
    let endpoint = connection.endpoint("endpoint_url", Some(account))?;
    if connection.flag("use_emulator")? == Some(true) {
        let hint = "name the emulator's address as endpoint_url";
        return Err(Error::unsupported("use_emulator").hint(hint));
    }
    let mut builder = MicrosoftAzureBuilder::new()
        .with_container_name(container)
        .with_account(account)
        .with_client_options(client_options(endpoint))
        .with_http_connector(connection.connector()?)
        .with_retry(connection.retries()?);
    if let Some(endpoint) = endpoint {
        builder = builder.with_endpoint(endpoint.to_owned());
    }
    let uses_machine = connection.uses_machine(&["access_key", "bearer_token"])?;
    builder = match (connection.text("access_key"), connection.text("bearer_token")) {
        (Some(key), None) => builder.with_access_key(key),
        (None, Some(token)) => builder.with_bearer_token_authorization(token),
        (None, None) if uses_machine => {
            for (name, value) in variables(&AZURE_VARIABLES) {
                builder = builder.with_config(name.parse()?, value);
            }
            match variables(&["IDENTITY_ENDPOINT"]).pop() {
                Some((_, url)) => builder.with_msi_endpoint(url),
                None => builder,
            }
        }
        (None, None) => {
            let empty = StaticCredentialProvider::new(AzureCredential::SASToken(Vec::new()));
            builder.with_credentials(Arc::new(empty)).with_skip_signature(true)
        }
        (Some(_), Some(_)) => {
            return Err(Error::invalid("access_key and bearer_token exclude each other"));
        }
    };
    Ok(CloudStore::new(builder.build()?, None))
}
