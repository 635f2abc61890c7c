//! Settings that have only one value here: the owner pays for requests, and transfers are not accelerated. Tools write these
//! values with the rest of a bucket's configuration, so they are accepted. The other values answer 501.

use http::StatusCode;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;

use crate::error::{Result, S3Error};
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::xml::reader::{malformed, parse};

pub const PAYMENT_DOCUMENT: Document = &[("RequestPaymentConfiguration", "Payer", "")];
pub const ACCELERATE_DOCUMENT: Document = &[("AccelerateConfiguration", "Status", "")];

pub async fn get_bucket_request_payment(services: &Services, request: Request) -> Result<Reply> {
    services.buckets.get(&request.principal, request.bucket()?).await?;
    Ok(reply::xml(XmlWriter::root("RequestPaymentConfiguration", |xml| xml.text("Payer", "BucketOwner"))))
}

pub async fn put_bucket_request_payment(services: &Services, request: Request) -> Result<Reply> {
    services.buckets.get(&request.principal, request.bucket()?).await?;
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    match parse(&document, "RequestPaymentConfiguration")?.text("Payer") {
        Some("BucketOwner") => Ok(reply::empty(StatusCode::OK)),
        Some("Requester") => Err(S3Error::not_implemented("Requester Pays")),
        _ => Err(malformed()),
    }
}

pub async fn put_bucket_accelerate_configuration(services: &Services, request: Request) -> Result<Reply> {
    services.buckets.get(&request.principal, request.bucket()?).await?;
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    match parse(&document, "AccelerateConfiguration")?.text("Status") {
        Some("Suspended") | None => Ok(reply::empty(StatusCode::OK)),
        Some("Enabled") => Err(S3Error::not_implemented("Transfer Acceleration")),
        Some(_) => Err(malformed()),
    }
}
