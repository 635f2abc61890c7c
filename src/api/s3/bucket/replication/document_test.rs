//! Tests the replication documents that clients send, and the documents that they read back.

use expect_test::expect;

use crate::bucket::replication::{parse_configuration, to_xml};

const ROLE: &str = "<Role>arn:aws:iam::123456789012:role/replication</Role>";
const THERE: &str = "<Destination><Bucket>arn:aws:s3:::there</Bucket></Destination>";
const SECOND: &str =
    "<Priority>1</Priority><DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>";

fn document(rules: &str) -> String {
    format!("<ReplicationConfiguration>{ROLE}{rules}</ReplicationConfiguration>")
}

/// Returns the document that a client reads back, which must be accepted unchanged, or the code and message of the
/// error.
fn answer(document: &str) -> String {
    match parse_configuration(document.as_bytes()) {
        Ok(rules) => {
            let xml = to_xml(&rules);
            assert_eq!(parse_configuration(xml.as_bytes()).unwrap(), rules, "{xml}");
            xml.lines().last().unwrap().replace("><Rule>", ">\n<Rule>")
        }
        Err(error) => error.to_string(),
    }
}

/// Returns the result for a single enabled rule to `there`.
fn answer_to_rule(elements: &str) -> String {
    answer(&document(&format!("<Rule><Status>Enabled</Status>{elements}{THERE}</Rule>")))
}

fn answer_to_filter(filter: &str) -> String {
    let answer = answer_to_rule(&format!("{SECOND}<Filter>{filter}</Filter>"));
    match (answer.find("<Filter>"), answer.find("</Filter>")) {
        (Some(from), Some(to)) => answer[from + "<Filter>".len()..to].to_owned(),
        _ => answer,
    }
}

#[test]
fn first_form() {
    let rules = "<Rule><ID>logs</ID><Prefix>logs/</Prefix><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::there</Bucket></Destination></Rule>\
                 <Rule><Status>Disabled</Status><Prefix/><Destination><Bucket>arn:aws:s3:::there</Bucket><StorageClass>STANDARD</StorageClass></Destination></Rule>";
    expect![[r#"
        <ReplicationConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Role>arn:aws:iam::123456789012:role/replication</Role>
        <Rule><ID>logs</ID><Prefix>logs/</Prefix><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::there</Bucket></Destination></Rule>
        <Rule><ID>rule-1</ID><Prefix></Prefix><Status>Disabled</Status><Destination><Bucket>arn:aws:s3:::there</Bucket><StorageClass>STANDARD</StorageClass></Destination></Rule></ReplicationConfiguration>"#]]
    .assert_eq(&answer(&document(rules)));
}

#[test]
fn second_form() {
    let full = "<Rule><ID>all of it</ID><Priority>7</Priority><Status>Enabled</Status>\
        <Filter><And><Prefix>a b/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag><Tag><Key>l</Key><Value/></Tag></And></Filter>\
        <SourceSelectionCriteria><ReplicaModifications><Status>Enabled</Status></ReplicaModifications></SourceSelectionCriteria>\
        <ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication>\
        <Destination><Bucket>arn:aws:s3:eu-west-1::there</Bucket><Account>000000000001</Account><StorageClass>STANDARD</StorageClass>\
        <AccessControlTranslation><Owner>Destination</Owner></AccessControlTranslation></Destination>\
        <DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication></Rule>";
    // The rule that Terraform's aws_s3_bucket_replication_configuration sends for a whole bucket.
    let terraform = "<Rule><DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>\
        <Destination><Bucket>arn:aws:s3:::there</Bucket></Destination><Filter><Prefix></Prefix></Filter><ID>tf</ID><Priority>0</Priority>\
        <Status>Enabled</Status></Rule>";
    expect![[r#"
        <ReplicationConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Role>arn:aws:iam::123456789012:role/replication</Role>
        <Rule><ID>all of it</ID><Priority>7</Priority><Filter><And><Prefix>a b/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag><Tag><Key>l</Key><Value></Value></Tag></And></Filter><Status>Enabled</Status><SourceSelectionCriteria><ReplicaModifications><Status>Enabled</Status></ReplicaModifications></SourceSelectionCriteria><ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication><Destination><Bucket>arn:aws:s3:eu-west-1::there</Bucket><Account>000000000001</Account><StorageClass>STANDARD</StorageClass><AccessControlTranslation><Owner>Destination</Owner></AccessControlTranslation></Destination><DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication></Rule>
        <Rule><ID>tf</ID><Priority>0</Priority><Filter><Prefix></Prefix></Filter><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::there</Bucket></Destination><DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication></Rule></ReplicationConfiguration>"#]]
    .assert_eq(&answer(&document(&format!("{full}{terraform}"))));
}

#[test]
fn filters() {
    let tag = |key: &str| format!("<Tag><Key>{key}</Key><Value>v</Value></Tag>");
    let a = tag("a");
    let b = tag("b");
    assert_eq!(answer_to_filter(""), "<Prefix></Prefix>");
    assert_eq!(answer_to_filter("<Prefix> x</Prefix>"), "<Prefix> x</Prefix>");
    assert_eq!(answer_to_filter(&a), a);
    assert_eq!(answer_to_filter(&format!("<And>{a}{b}</And>")), format!("<And>{a}{b}</And>"));
    assert_eq!(answer_to_filter(&format!("<And><Prefix/>{a}</And>")), a, "the same objects, said shorter");
    let malformed =
        "MalformedXML: The XML you provided was not well-formed or did not validate against our published schema";
    assert_eq!(answer_to_filter(&format!("{a}{b}")), malformed);
    assert_eq!(answer_to_filter(&format!("<Prefix>x</Prefix>{a}")), malformed);
    assert_eq!(answer_to_filter("<Tag><Key>a</Key></Tag>"), malformed);
    assert_eq!(
        answer_to_filter(&format!("<And>{a}{a}</And>")),
        "InvalidTag: Cannot provide multiple Tags with the same key"
    );
    let long = format!("<Prefix>{}</Prefix>", "x".repeat(1025));
    assert_eq!(answer_to_filter(&long), "InvalidArgument: The maximum size of a prefix is 1024.");
    // If the element was ignored, the rule would apply to more objects than requested.
    let size = "<ObjectSizeLessThan>5</ObjectSizeLessThan>";
    let refused = "NotImplemented: <ObjectSizeLessThan> in <Filter> is not implemented.";
    assert_eq!(answer_to_filter(size), refused);
    assert_eq!(answer_to_filter(&format!("<And>{size}{a}</And>")), refused.replace("Filter", "And"));
}

#[test]
fn unsupported_elements_are_refused_by_name() {
    let in_destination = |element: &str| {
        let destination = format!("<Destination><Bucket>arn:aws:s3:::there</Bucket>{element}</Destination>");
        answer(&document(&format!("<Rule><Status>Enabled</Status><Prefix/>{destination}</Rule>")))
    };
    expect![[r#"
        NotImplemented: <EncryptionConfiguration> in <Destination> is not implemented.
        NotImplemented: <ReplicationTime> in <Destination> is not implemented.
        NotImplemented: <Metrics> in <Destination> is not implemented.
        InvalidStorageClass: The storage class you specified is not valid.
        NotImplemented: <SseKmsEncryptedObjects> in <SourceSelectionCriteria> is not implemented.
        NotImplemented: <DeleteReplication> in <Rule> is not implemented."#]]
    .assert_eq(
        &[
            in_destination("<EncryptionConfiguration><ReplicaKmsKeyID>k</ReplicaKmsKeyID></EncryptionConfiguration>"),
            in_destination("<ReplicationTime><Status>Enabled</Status></ReplicationTime>"),
            in_destination("<Metrics><Status>Enabled</Status></Metrics>"),
            in_destination("<StorageClass>glacier</StorageClass>"),
            answer_to_rule(
                "<Prefix/><SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status></SseKmsEncryptedObjects>\
                 </SourceSelectionCriteria>",
            ),
            answer_to_rule("<Prefix/><DeleteReplication><Status>Enabled</Status></DeleteReplication>"),
        ]
        .join("\n"),
    );
}

#[test]
fn the_two_forms_have_different_elements() {
    let markers =
        |status: &str| format!("<DeleteMarkerReplication><Status>{status}</Status></DeleteMarkerReplication>");
    let modifications = "<SourceSelectionCriteria><ReplicaModifications><Status>Enabled</Status></ReplicaModifications></SourceSelectionCriteria>";
    let tag = "<Filter><Tag><Key>a</Key><Value/></Tag></Filter>";
    let first = |elements: &str| answer_to_rule(&format!("<Prefix/>{elements}"));
    let second = |elements: &str| answer_to_rule(&format!("<Filter/>{elements}"));
    expect![[r#"
        InvalidRequest: Priority cannot be used for this version of Cross Region Replication configuration schema. Please refer to S3 Developer Guide for more information.
        InvalidRequest: DeleteMarkerReplication cannot be used for this version of Cross Region Replication configuration schema. Please refer to S3 Developer Guide for more information.
        InvalidRequest: SourceSelectionCriteria cannot be used for this version of Cross Region Replication configuration schema. Please refer to S3 Developer Guide for more information.
        InvalidRequest: Priority must be specified for this version of Cross Region Replication configuration schema. Please refer to S3 Developer Guide for more information.
        InvalidRequest: DeleteMarkerReplication must be specified for this version of Cross Region Replication configuration schema. Please refer to S3 Developer Guide for more information.
        InvalidRequest: Delete marker replication is not supported if any Tag filter is specified. Please refer to S3 Developer Guide for more information.
        MalformedXML: The XML you provided was not well-formed or did not validate against our published schema
        MalformedXML: The XML you provided was not well-formed or did not validate against our published schema"#]]
    .assert_eq(
        &[
            first("<Priority>1</Priority>"),
            first(&markers("Enabled")),
            first(modifications),
            second(&markers("Enabled")),
            second("<Priority>1</Priority>"),
            answer_to_rule(&format!("<Priority>1</Priority>{}{tag}", markers("Enabled"))),
            first("<Filter/>"),
            answer_to_rule(""),
        ]
        .join("\n"),
    );
}

#[test]
fn rules_together() {
    let rule = |elements: &str, bucket: &str| {
        let destination = format!("<Destination><Bucket>arn:aws:s3:::{bucket}</Bucket></Destination>");
        format!("<Rule><Status>Enabled</Status>{elements}{destination}</Rule>")
    };
    let first = |id: &str| rule(&format!("<ID>{id}</ID><Prefix>{id}</Prefix>"), "there");
    let second = |bucket: &str| rule(&format!("{SECOND}<Filter/>"), bucket);
    let both = |a: String, b: String| answer(&document(&(a + &b)));
    assert_eq!(both(first("a"), first("a")), "InvalidArgument: Rule Id must be unique.");
    assert_eq!(both(second("there"), second("there")), "InvalidRequest: Found duplicate priority 1.");
    assert!(both(second("there"), second("elsewhere")).contains("<ID>rule-2</ID>"), "each destination by itself");
    assert!(both(first("rule-1"), first("")).contains("<ID>rule-2</ID>"), "a name that is free");
    let mixed = "InvalidRequest: Rules with Filter and rules with Prefix cannot be used in the same configuration.";
    assert_eq!(both(first("a"), second("there")), mixed);
    let many = |count: usize| answer(&document(&first("").repeat(count)));
    assert!(many(1000).contains("<ID>rule-1000</ID>"));
    let too_many = "InvalidRequest: The number of replication rules must not exceed the allowed limit of 1000 rules.";
    assert_eq!(many(1001), too_many);
}

#[test]
fn values() {
    let code = |document: &str| answer(document).split(':').next().unwrap().to_owned();
    let role = |role: &str| {
        let rule = format!("<Rule><Status>Enabled</Status><Prefix/>{THERE}</Rule>");
        code(&format!("<ReplicationConfiguration><Role>{role}</Role>{rule}</ReplicationConfiguration>"))
    };
    for good in ["arn:aws:iam::123456789012:role/r", "arn:aws-cn:iam:::role/service-role/r.1"] {
        assert!(role(good).starts_with('<'), "{good}");
    }
    for bad in ["", "r", "arn:aws:iam::1:user/u", "arn:aws:iam::x:role/r", "arn::iam::1:role/r", "arn:aws:iam::1:role/"]
    {
        assert_eq!(role(bad), "InvalidArgument", "{bad}");
    }
    let bucket = |arn: &str| {
        let destination = format!("<Destination><Bucket>{arn}</Bucket></Destination>");
        code(&document(&format!("<Rule><Status>Enabled</Status><Prefix/>{destination}</Rule>")))
    };
    assert!(bucket("arn:aws:s3:eu::there").starts_with('<'));
    for bad in ["there", "arn:aws:s3:::", "arn:aws:s3:::THERE", "arn:aws:s3:eu:1:there", "arn:aws:s3:eu:1::there"] {
        assert_eq!(bucket(bad), "InvalidArgument", "{bad}");
    }
    let id = |length: usize| {
        code(&document(&format!(
            "<Rule><ID>{}</ID><Status>Enabled</Status><Prefix/>{THERE}</Rule>",
            "é".repeat(length)
        )))
    };
    assert!(id(255).starts_with('<'));
    assert_eq!(id(256), "InvalidArgument");
    let priority = |priority: &str| {
        let markers = "<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>";
        code(&document(&format!(
            "<Rule><Priority>{priority}</Priority><Filter/>{markers}<Status>Enabled</Status>{THERE}</Rule>"
        )))
    };
    assert!(priority("2147483647").starts_with('<'));
    for bad in ["2147483648", "-1", "", "x"] {
        assert_eq!(priority(bad), "MalformedXML", "{bad}");
    }
    for bad in [
        document(""),
        document(&format!("<Rule><Prefix/>{THERE}</Rule>")),
        document(&format!("<Rule><Status>on</Status><Prefix/>{THERE}</Rule>")),
        document("<Rule><Status>Enabled</Status><Prefix/></Rule>"),
        document("<Rule><Status>Enabled</Status><Prefix/><Destination/></Rule>"),
        format!(
            "<ReplicationConfiguration><Rule><Status>Enabled</Status><Prefix/>{THERE}</Rule></ReplicationConfiguration>"
        ),
    ] {
        assert_eq!(code(&bad), "MalformedXML", "{bad}");
    }
    assert_eq!(code(&" ".repeat(2 * 1024 * 1024 + 1)), "MaxMessageLengthExceeded");
}
