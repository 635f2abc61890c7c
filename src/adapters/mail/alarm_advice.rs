//! What each alarm means and what to do about it, in Korean (translated by a language model). The `node` crate decides
//! when an alarm fires, and writes its English text with names and figures.

const KOREAN: &[(&str, &str)] = &[
    (
        "OnggiDriveFailed",
        "디스크에 장애가 생겼습니다. 디스크를 점검하고 서버를 다시 시작하세요. 장애가 반복되면 디스크를 교체하세요.",
    ),
    ("OnggiDriveFull", "디스크가 가득 찼습니다. 디스크를 추가하거나 데이터를 삭제하세요."),
    (
        "OnggiNoMajority",
        "디스크의 과반수가 응답하지 않아 읽거나 쓸 수 없는 데이터가 있습니다. 멈춘 장비를 다시 시작하세요.",
    ),
    (
        "OnggiMachinesDiverged",
        "두 장비가 각각 단독으로 동작해 기록을 합칠 수 없습니다. 클라이언트를 한 장비로만 보내고 docs/operate/recover.md의 절차를 따르세요.",
    ),
    ("OnggiRepairHeld", "응답하지 않는 디스크가 너무 많아 자동 복구를 멈췄습니다. 멈춘 장비를 다시 시작하세요."),
    (
        "OnggiSafetyLow",
        "견딜 수 있는 장애의 수가 목표보다 적습니다. `onggi admin status`로 멈춘 디스크나 장비를 찾아 다시 시작하거나 교체하세요.",
    ),
    (
        "OnggiBytesLost",
        "온전한 사본이 없는 데이터가 있습니다. `onggi admin lost list`에 나오는 객체를 백업에서 복원하세요.",
    ),
    (
        "OnggiDataUnreadable",
        "멈춘 디스크가 너무 많아 일부 데이터를 읽을 수 없습니다. 디스크를 다시 연결하세요. 연결할 수 없다면 `onggi admin lost list`를 실행하세요.",
    ),
    (
        "OnggiRequestsFail",
        "최근 5분 사이에 서버 오류로 실패한 요청이 있습니다. 로그에서 상태 코드가 500인 요청을 찾아보세요.",
    ),
    (
        "OnggiUploadsRefused",
        "디스크가 가득 차서 최근 5분 사이에 업로드가 거부되었습니다. 디스크를 추가하거나 데이터를 삭제하세요.",
    ),
    (
        "OnggiClockJumped",
        "이 장비의 시각이 갑자기 크게 바뀌었습니다. 시각이 틀렸다면 바로잡고, 맞다면 `onggi admin clock confirm`을 실행하세요.",
    ),
    (
        "OnggiClockDrifts",
        "이 장비의 시각이 다른 장비와 어긋납니다. 시각을 맞추고 chrony나 systemd-timesyncd로 동기화하세요.",
    ),
    (
        "OnggiClockWrong",
        "이 장비의 시각이 5분 넘게 어긋났습니다. 15분이 어긋나면 요청을 처리하지 못하므로 바로 시각을 맞추세요.",
    ),
    ("OnggiCertificateEnds", "인증서가 만료되었거나 3일 안에 만료됩니다. 바로 인증서 파일을 교체하세요."),
    ("OnggiCertificateEndsSoon", "인증서가 2주 안에 만료됩니다. 그 전에 인증서 파일을 교체하세요."),
    ("OnggiNotReady", "이 장비가 요청을 받을 준비가 되지 않았습니다. 아래에 적힌 원인과 장비의 로그를 확인하세요."),
    (
        "OnggiDamage",
        "이 장비의 디스크에서 손상된 데이터가 발견되었습니다. 디스크를 점검하고, 손상이 반복되면 교체하세요.",
    ),
    (
        "OnggiDatabaseDamaged",
        "데이터베이스가 손상되었고 지금은 온전한 사본으로 바꿀 수 없습니다. 멈춘 장비를 다시 시작하거나 백업을 복원하세요.",
    ),
    ("OnggiFilesReplaced", "손상된 파일을 온전한 사본으로 바꿨습니다. 로그에 나오는 디스크를 점검하세요."),
    ("OnggiMailStuck", "15분 넘게 보내지 못한 메일이 있습니다. `onggi admin mail status`로 원인을 확인하세요."),
    (
        "OnggiEventsFillDisk",
        "전달하지 못한 이벤트가 디스크를 채우고 있습니다. `onggi admin notification-target list`로 원인을 확인하세요.",
    ),
    (
        "OnggiEventsStuck",
        "15분 넘게 전달하지 못한 이벤트가 있습니다. `onggi admin notification-target list`로 원인을 확인하세요.",
    ),
    (
        "OnggiEventsDropped",
        "이벤트 대기열이 가득 차 새 이벤트를 버리고 있습니다. `onggi admin notification-target list`로 원인을 확인하세요.",
    ),
    (
        "OnggiLdapGroupsHidden",
        "디렉터리가 일부 그룹을 숨기고 있어 그 구성원을 그대로 둡니다. `ldap.bind_dn`의 읽기 권한을 확인하세요.",
    ),
    ("OnggiAuditLost", "감사 로그의 일부 항목이 유실되었습니다. 이 장비의 로그에서 원인을 확인하세요."),
    (
        "OnggiTierUnreachable",
        "티어의 원격 저장소가 응답하지 않아 그곳의 객체를 읽을 수 없습니다. `onggi admin tier list`로 원인을 확인하세요.",
    ),
    (
        "OnggiTierDataLost",
        "티어의 데이터가 없거나 손상되었습니다. `onggi admin lost list`에 나오는 객체를 백업에서 복원하세요.",
    ),
    (
        "OnggiTierShared",
        "이 저장소와 그 복사본이 같은 티어를 쓰고 있을 수 있어 티어에서 아무것도 삭제하지 않습니다. 다른 쪽을 다시 실행하지 않을 때에만 `onggi admin tier claim`을 실행하세요.",
    ),
    (
        "OnggiTierStuck",
        "객체가 1시간 넘게 티어로 오가지 못했거나 티어가 삭제를 거부합니다. `onggi admin tier list`와 로그에서 원인을 확인하세요.",
    ),
    ("OnggiJobFailed", "최근 1시간 사이에 백그라운드 작업이 실패했습니다. 이 장비의 로그에서 원인을 확인하세요."),
    ("OnggiNodeDown", "이 장비가 응답하지 않습니다. 전원과 네트워크를 확인하고, Onggi가 멈췄다면 다시 시작하세요."),
];

/// Returns the Korean advice for an alarm, or `None` if only a later release knows the alarm. In `name`, the name of a
/// disk may follow after a comma.
pub fn korean(name: &str) -> Option<&'static str> {
    let kind = name.split_once(',').map_or(name, |(kind, _)| kind);
    KOREAN.iter().find(|(known, _)| *known == kind).map(|(_, advice)| *advice)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::alarm_advice::KOREAN;

    /// Hosts report alarms by name, so the only complete list of alarms is their source code.
    #[test]
    fn every_alarm_has_korean_advice() {
        let source = concat!(
            include_str!("../../server/node/status/alarms.rs"),
            include_str!("../../server/node/status/alarm_mail.rs")
        );
        let mut raised: BTreeSet<&str> = source.split('"').filter(|text| text.starts_with("Onggi")).collect();
        // This is not an alarm, only the common prefix of two names.
        raised.remove("OnggiDrive");
        let advised: BTreeSet<&str> = KOREAN.iter().map(|(name, _)| *name).collect();
        assert_eq!(raised, advised);
    }
}
