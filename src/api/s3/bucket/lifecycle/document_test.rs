//! Tests the lifecycle documents that clients send, and the documents that they read back.

use expect_test::expect;

use crate::bucket::lifecycle::{parse_configuration, to_xml};

/// Returns the document that a client reads back, which must be accepted unchanged, or the code and message of the
/// error.
fn answer(rules: &str) -> String {
    match parse_configuration(format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>").as_bytes()) {
        Ok(rules) => {
            let xml = to_xml(&rules);
            assert_eq!(parse_configuration(xml.as_bytes()).unwrap(), rules, "{xml}");
            xml.lines().last().unwrap().replace("><Rule>", ">\n<Rule>")
        }
        Err(error) => error.to_string(),
    }
}

/// Checks a single enabled rule. Returns `ok` if it is returned unchanged.
fn answer_to_rule(elements: &str) -> String {
    let answer = answer(&format!("<Rule><ID>r</ID>{elements}</Rule>"));
    if answer.contains(elements) { "ok".to_owned() } else { answer }
}

fn answer_to_filter(filter: &str) -> String {
    answer_to_rule(&format!("<Filter>{filter}</Filter><Status>Enabled</Status><Expiration><Days>1</Days></Expiration>"))
}

fn answer_to_action(action: &str) -> String {
    answer_to_rule(&format!("<Filter></Filter><Status>Enabled</Status>{action}"))
}

#[test]
fn both_forms_round_trip() {
    let second = "<Rule><ID>all of it</ID><Filter><And><Prefix>a b/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag>\
        <ObjectSizeGreaterThan>0</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter><Status>Enabled</Status>\
        <Expiration><Date>2030-01-01T00:00:00Z</Date></Expiration>\
        <NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>\
        <Rule><Status>Disabled</Status><Filter/><AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>";
    expect![[r#"
        <LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
        <Rule><ID>all of it</ID><Filter><And><Prefix>a b/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter><Status>Enabled</Status><Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration><NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>
        <Rule><ID>rule-1</ID><Filter></Filter><Status>Disabled</Status><AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>"#]].assert_eq(&answer(second));
    let first = "<Rule><ID>rule-1</ID><Prefix>logs/</Prefix><Status>Enabled</Status><Expiration><Days>30</Days></Expiration></Rule>\
        <Rule><Prefix/><Status>Enabled</Status><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule>";
    expect![[r#"
        <LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
        <Rule><ID>rule-1</ID><Prefix>logs/</Prefix><Status>Enabled</Status><Expiration><Days>30</Days></Expiration></Rule>
        <Rule><ID>rule-2</ID><Prefix></Prefix><Status>Enabled</Status><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule></LifecycleConfiguration>"#]].assert_eq(&answer(first));
}

/// Terraform's provider sends these filters, and waits until it reads back identical ones.
#[test]
fn filters_round_trip() {
    for filter in [
        "",
        "<Prefix></Prefix>",
        "<Prefix>logs/</Prefix>",
        "<Tag><Key>k</Key><Value></Value></Tag>",
        "<ObjectSizeGreaterThan>0</ObjectSizeGreaterThan>",
        "<ObjectSizeLessThan>500</ObjectSizeLessThan>",
        "<And><Prefix></Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And>",
    ] {
        assert_eq!(answer_to_filter(filter), "ok", "{filter}");
    }
    assert_eq!(
        answer_to_action("<Expiration><ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker></Expiration>"),
        "ok"
    );
}

#[test]
fn transitions_round_trip() {
    let steps = "<Expiration><Days>400</Days></Expiration>\
        <Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition>\
        <Transition><Days>90</Days><StorageClass>COLD</StorageClass></Transition>\
        <NoncurrentVersionTransition><NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions>\
        <StorageClass>COLD</StorageClass></NoncurrentVersionTransition>";
    let dated = "<Transition><Date>2030-01-01T00:00:00.000Z</Date><StorageClass>GLACIER</StorageClass></Transition>";
    assert_eq!([steps, dated].map(answer_to_action), ["ok", "ok"]);
}

#[test]
fn invalid_documents_get_the_errors_of_amazon_s3() {
    let rule = "<Rule><ID>r</ID><Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>";
    let old = "<Rule><Prefix/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>";
    let tag = "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter><Status>Enabled</Status>";
    let larger = "<Filter><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></Filter><Status>Enabled</Status>";
    let markers = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
    let abort = |days: &str| {
        format!(
            "<AbortIncompleteMultipartUpload><DaysAfterInitiation>{days}</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
        )
    };
    let noncurrent = |rest: &str| format!("<NoncurrentVersionExpiration>{rest}</NoncurrentVersionExpiration>");
    let transition = "<Transition><Days>30</Days><StorageClass>GLACIER</StorageClass></Transition>";
    let answers = [
        answer(""),
        answer(&rule.repeat(1001)),
        answer(&rule.repeat(2)),
        answer(&format!("{rule}{old}")),
        answer(&format!("{old}{rule}")),
        answer(&rule.replace("<ID>r</ID>", &format!("<ID>{}</ID>", "i".repeat(256)))),
        answer_to_rule("<Status>Enabled</Status><Expiration><Days>1</Days></Expiration>"),
        answer_to_rule("<Filter/><Status>On</Status><Expiration><Days>1</Days></Expiration>"),
        answer_to_action(""),
        answer_to_action("<Expiration/>"),
        answer_to_action("<Expiration><Days>0</Days></Expiration>"),
        answer_to_action("<Expiration><Days>1</Days><Date>2030-01-01T00:00:00Z</Date></Expiration>"),
        answer_to_action("<Expiration><Date>2030-01-01T10:00:00Z</Date></Expiration>"),
        answer_to_action("<Expiration><Date>tomorrow</Date></Expiration>"),
        answer_to_action(&noncurrent("<NoncurrentDays>-1</NoncurrentDays>")),
        answer_to_action(&noncurrent("<NewerNoncurrentVersions>1</NewerNoncurrentVersions>")),
        answer_to_action(&noncurrent(
            "<NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>101</NewerNoncurrentVersions>",
        )),
        answer_to_action(&abort("0")),
        answer_to_rule(&format!("{tag}{markers}")),
        answer_to_rule(&format!("{larger}{markers}")),
        answer_to_rule(&format!("{tag}{}", abort("1"))),
        answer_to_rule(&format!("{larger}{}", abort("1"))),
        answer_to_filter("<Prefix>a</Prefix><Tag><Key>k</Key><Value>v</Value></Tag>"),
        answer_to_filter("<ObjectSizeLessThan>0</ObjectSizeLessThan>"),
        answer_to_filter(
            "<And><ObjectSizeGreaterThan>5</ObjectSizeGreaterThan><ObjectSizeLessThan>5</ObjectSizeLessThan></And>",
        ),
        answer_to_action(&transition.repeat(2)),
        answer_to_action(&format!("<Expiration><Days>30</Days></Expiration>{transition}")),
        answer_to_action(&format!("<Expiration><Date>2030-01-01T00:00:00Z</Date></Expiration>{transition}")),
        answer_to_action(&format!("{transition}{}", transition.replace("GLACIER", "STANDARD_IA"))),
        answer_to_action(&transition.replace("GLACIER", "STANDARD")),
        answer_to_action(&transition.replace("30", "-1")),
        answer_to_action("<Compression/>"),
    ];
    expect![[r#"
        InvalidRequest: At least one lifecycle rule must be specified.
        InvalidRequest: The number of lifecycle rules must not exceed the allowed limit of 1000 rules.
        InvalidArgument: Rule ID must be unique. Found same ID for more than one rule
        InvalidRequest: Base level prefix cannot be used in Lifecycle V2, prefixes are only supported in the Filter.
        InvalidRequest: Filter element can only be used in Lifecycle V2.
        InvalidArgument: ID length should not exceed allowed limit of 255
        MalformedXML: The XML you provided was not well-formed or did not validate against our published schema
        MalformedXML: The XML you provided was not well-formed or did not validate against our published schema
        InvalidRequest: At least one action needs to be specified in a rule
        MalformedXML: The XML you provided was not well-formed or did not validate against our published schema
        InvalidArgument: 'Days' for Expiration action must be a positive integer
        MalformedXML: The XML you provided was not well-formed or did not validate against our published schema
        InvalidArgument: 'Date' must be at midnight GMT
        MalformedXML: The XML you provided was not well-formed or did not validate against our published schema
        InvalidArgument: 'NoncurrentDays' for NoncurrentVersionExpiration action must be a positive integer
        MalformedXML: The XML you provided was not well-formed or did not validate against our published schema
        InvalidArgument: 'NewerNoncurrentVersions' for NoncurrentVersionExpiration action must not be greater than 100
        InvalidArgument: 'DaysAfterInitiation' for AbortIncompleteMultipartUpload action must be a positive integer
        InvalidRequest: ExpiredObjectDeleteMarker cannot be specified with Tags.
        InvalidRequest: ExpiredObjectDeleteMarker cannot be specified with Object Size.
        InvalidRequest: AbortIncompleteMultipartUpload cannot be specified with Tags.
        InvalidRequest: AbortIncompleteMultipartUpload cannot be specified with Object Size.
        MalformedXML: The XML you provided was not well-formed or did not validate against our published schema
        InvalidRequest: 'ObjectSizeLessThan' should be between 1 and 1099511627776000.
        InvalidRequest: 'ObjectSizeLessThan' has to be a value greater than 'ObjectSizeGreaterThan'.
        InvalidRequest: 'StorageClass' must be different for 'Transition' actions in same 'Rule'
        InvalidArgument: The expiration in a rule must be later than its transitions.
        InvalidRequest: Found mixed 'Date' and 'Days' based Expiration and Transition actions in lifecycle rule
        InvalidArgument: The transition to GLACIER must be later than that to STANDARD_IA.
        InvalidStorageClass: A rule cannot move objects into this class.
        InvalidArgument: 'Days' in Transition action must be nonnegative
        NotImplemented: <Compression> in <Rule> is not implemented."#]]
    .assert_eq(&answers.join("\n"));
}
