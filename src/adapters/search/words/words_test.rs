use crate::words::{NameQuery, Query};

/// Texts, each with queries that find it and queries that do not. The tests of the index use them, too.
pub(crate) const CASES: [(&str, &[&str], &[&str]); 28] = [
    (
        "GB29 NWBK 6016 1331 9268 19 and CH93 0076 2011\n6238 5295 7, NL91ABNA0417164300",
        &[
            "GB29NWBK60161331926819",
            "ch9300762011623852957",
            "NL91 ABNA 0417 1643 00 and",
            "\"NL91 ABNA 0417 1643 00\"",
        ],
        &["GB29 NWBK 1331 6016 9268 19", "NL91 ABNA 0417 1643 01"],
    ),
    (
        "4155552671, +49 (0)30 123456, 040 / 9876543, +33 6 12 34 56 78, 0171 22334455",
        &["(415) 555-2671", "415 555 2671", "+49 30 123456", "0409876543", "+33612345678", "0171 2233 4455"],
        &["+49 123456 30", "12 78 34 56"],
    ),
    ("555-2671 is not 415 in 2026, 2024 or 2025", &["2024 2025 2026", "2671 415"], &["(415) 555-2671"]),
    ("VAT DE 123456789, PO#45001234, RE 2026/0042", &["DE123456789", "PO45001234", "RE20260042"], &["DE45001234"]),
    (
        "14.03.2026, 5.4.26 or 06.05.26; 2026년 7월 8일에, 2026. 9. 10., 11. März 2027 and March 12th, 2028 at 10.10.10.10",
        &[
            "14.3.2026",
            "2026-03-14",
            "3/14/26",
            "2026-05-06",
            "2026年7月8日",
            "10 Sep 2026",
            "2027-03-11",
            "12 March 2028",
        ],
        &["2026-04-05", "2026년 8월 7일", "12 March 2027", "March 11, 2028", "2010-10-10"],
    ),
    ("due 03/04/2026", &["3/4/2026", "2026-03-04", "2026-04-03"], &["04/03/2026", "4/3/26"]),
    ("Hawaiʻi, the brown fox", &["hawaii", "hawai'i", "『brown fox』"], &["『fox brown』"]),
    (
        "Pay INV-2026-0042 by 2026-03-14T10:30:00Z.",
        &["inv-2026-0042", "INV20260042", "0042", "2026-0042", "INV-2026", "INV-2026-004*", "2026-03-14", "10:30"],
        &["INV-2026-004", "INV-0042", "0042-2026", "2026-14-03", "\"INV 0042\""],
    ),
    ("INV-2025-0042 was paid in 2026, on 03 May, 14 days late", &["0042 2026"], &["INV-2026-0042", "2026-03-14"]),
    ("due 2026-03-04", &["4.3.2026", "3/4/2026", "2026.3.4", "20260304"], &["3.4.2026", "2026-04-03"]),
    ("v1.1.12 of 2026-11-1", &["2026-11-1", "1.1.12"], &["1.11.2", "2026-1-11"]),
    (
        "RE20260042, 01012345678, emails, 1250000.00",
        &["RE-2026-0042", "20260042", "010-1234-5678", "e-mail", "1,250,000.00"],
        &[],
    ),
    (
        "Call +82 10-1234-5678 010-9999-8888 or (555) 123-4567. IBAN DE89 3704 0044 0532 0130 00",
        &["1012345678", "01099998888", "5551234567", "555-123-4567", "DE89370400440532013000"],
        &["10-5678"],
    ),
    (
        "19,90 or 1,250,000.50 at 10.0.3.71, 1-2",
        &["19,90", "1250000", "1.250.000", "1250000.50"],
        &["9,90", "1990", "10.0.3.7", "12"],
    ),
    (
        "Write to ann.lee@example.org or bob@example.com",
        &["ann.lee@example.org", "lee@", "@example.com"],
        &["ann@example.org", "bob@example.org"],
    ),
    (
        "the annual\nreports on C++, an e-mail",
        &["\"annual reports\"", "“the annual”", "\"annual", "c++", "\"an email\"", "mail,annual"],
        &["\"annual report\"", "\"reports annual\"", "c#", "an-nual-x"],
    ),
    (
        "10,0,3,7\t192\t168\t100\t200 and 06 12 34 56 78, by ann-lee example.org",
        &["10,0,3,7", "0,3", "06.12.34.56.78"],
        &["10.0.3.7", "192.168.100.200", "ann-lee@example.org"],
    ),
    (
        "Hosts 10.0.3.7:80 and 192.168.100.200 of ann@example.com, 지우@회사.example",
        &["10.0.3.7", "10.0.3.7:80", "10.0.3", "192.168.100.200", "ann@exam", "지우@회사.example"],
        &["ann@example.co"],
    ),
    ("Total 98,765.40 in 1.2.30", &["98765.4", "98.765,4", "98765.40"], &["98765.5", "1.2.3"]),
    ("Form INV\u{2029}2026 is annual\u{2029}report", &["annual report"], &["INV-2026", "\"annual report\""]),
    ("grade C for kilns", &["kiln", "c"], &["c++", "ki", "\"kiln\"", "ilns"]),
    (
        "your under\u{ad}\n\u{2010}\nstanding of co-\r\noperation, I N V O I C E",
        &["\"your understanding of\"", "cooperation", "invoice"],
        &[],
    ),
    ("first\n- second", &["second"], &["firstsecond"]),
    (
        "지난 주간회의록을 보고 신규사업 계획서를 3월에 냅니다. API 예산 확정. 회의 사항, 고양시",
        &["회의록", "사업계획서", "계획서는", "3월", "api를", "예산을", "회의사항", "\"예산 확정\"", "회"],
        &["의사", "고양이", "4월", "\"확정 예산\""],
    ),
    ("개인정보보\n호법과 견 적 서, 대학 학교", &["보호법", "견적서"], &["대학교"]),
    ("本公司年度预\r\n算报告。河北，京津", &["预算", "预算报告", "年度、河北"], &["北京"]),
    ("회의\u{2029}사항\t목록", &["사항"], &["의사", "항목"]),
    ("Łódź: l’état d'O'Brien, हिन्दी", &["lodz", "etat", "l'etat", "obrien", "हिन्दी"], &["दी"]),
];

fn line(query: &str, text: &str) -> Option<String> {
    Query::new(query).unwrap().line_in(text)
}

#[test]
fn queries_match_what_people_mean() {
    let mut wrong = Vec::<&str>::new();
    for (text, found, not_found) in CASES {
        let words = super::Words::new(text);
        let terms = words.terms();
        let matches = |query: &str| {
            Query::new(query).unwrap().clauses.iter().all(|clause| !clause.positions_in(&terms).is_empty())
        };
        wrong.extend(found.iter().filter(|query| !matches(query)));
        wrong.extend(not_found.iter().filter(|query| matches(query)));
    }
    assert_eq!(wrong, [""; 0]);
    assert!(Query::new(" *?! \"\" ").is_none());
}

#[test]
fn the_line_has_most_of_the_query() {
    assert_eq!(line("회의록 BUDGET", "budgets\n주간회의록을\t\u{1b}보냄\nend").unwrap(), "주간회의록을 보냄");
    assert_eq!(line("INV-2026-0042", "INV-2026-0001 paid\nINV-2026-0042 open").unwrap(), "INV-2026-0042 open");
    assert_eq!(line("kiln glaze", "kiln kiln kiln\nglaze\nglaze the kiln\nkiln glaze").unwrap(), "glaze the kiln");
    assert_eq!(line("预算", "前言\n年度预\n算报告\n结束").unwrap(), "年度预 算报告");
    assert_eq!(line("stoneware", "a stone\u{ad}\n\u{2010}\nwa\u{ad}\nre jar").unwrap(), "a stoneware jar");
    assert_eq!(line("14 March 2026", "1 March 2026\ndue 14.3.2026\nend").unwrap(), "due 14.3.2026");
    assert_eq!(line("glaze", "kiln"), None);
    let long = format!("{}kiln {}", "before ".repeat(50), "가".repeat(500));
    assert_eq!(line("kiln", &long).unwrap(), format!("…before before kiln {}…", "가".repeat(135)));
}

#[test]
fn names_match_like_texts_and_in_the_middle_of_words() {
    let matches = |query: &str, name: &str| NameQuery::new(query).matches(name);
    assert!(matches("resume LODZ sum", "Résumé Łódź.pdf") && matches("", "a") && !matches("\"\"", "a"));
    assert!(matches("INV-2026-0042 .pdf", "inv_2026_0042.pdf") && !matches("INV-2026-0042", "INV-2025-0042 2026.pdf"));
    assert!(matches("INV-2026-004* *.pdf", "inv_2026_0042.pdf") && !matches("*", "a"));
    assert!(matches("2026-04-14", "14.04.26 Minutes.txt") && matches("(415) 555-2671", "Call 4155552671.m4a"));
    assert!(matches("\"annual report\"", "Annual_Report.txt") && !matches("\"annual report\"", "report annual.txt"));
    assert!(
        matches("사업계획서를", "사업 계획서.hwp") && !matches(".pdf", "pdf.txt") && !matches("theme", "the meeting")
    );
}
