// Refusals of the server in Korean, translated by a language model. The server speaks English only.

const QUOTA = '저장 공간이 부족합니다. 휴지통을 비우거나 이전 버전을 삭제하거나 관리자에게 용량을 요청하세요.'

/**
 * By the beginning of the server's message, for refusals that share their code. `{count}` is the first number after
 * that beginning, `{rest}` is all that follows it, and `{}` is a name that was typed. A test checks that the server still
 * has each of these texts.
 */
const byMessage: Record<string, string> = {
  'there is no such user': '그런 사용자가 없습니다.',
  'there is already a user with this name': '같은 이름의 사용자가 이미 있습니다.',
  '`{}` is not a valid user name: use 1 to': '사용자 이름은 문자, 숫자와 - _ . @ + 기호로 {count}자까지 쓸 수 있습니다. 공백은 쓸 수 없습니다.',
  'the root user cannot be disabled or deleted': 'root 사용자는 사용을 중지하거나 삭제할 수 없습니다.',
  'the user owns buckets or has files': '이 사용자에게 버킷이나 파일이 남아 있습니다. 페이지를 새로 고친 뒤 다시 시도하세요.',
  'you are signed in as this user': '지금 로그인한 사용자입니다. 다른 관리자에게 삭제를 요청하세요.',
  'files can only be handed over to': '파일은 사용 중인 다른 사용자나 팀 공간에만 넘길 수 있습니다.',
  'only the files of a drive can be handed over': '드라이브의 파일만 넘길 수 있습니다. 이 사용자의 버킷을 먼저 삭제하세요.',
  'no user has exactly this name': '이름이 정확히 일치하는 사용자가 없습니다. 대소문자까지 똑같이 입력하세요.',
  'the quota of the owner or the bucket': QUOTA,
  'the X-Onggi-CSRF header does not match': '그사이에 다른 탭에서 다시 로그인했습니다. 페이지를 새로 고치세요.',
  'there is no such team': '그런 팀이 없습니다.',
  'Invalid principal in policy: there is no such team': '그런 팀이 없습니다. 팀 이름을 확인하세요.',
  'there is already a team with this name': '같은 이름의 팀이 이미 있습니다.',
  '`{}` is not a valid team name: use 1 to': '팀 이름은 문자, 숫자, 공백과 - _ . @ + / & ( ) : 기호로 {count}자까지 쓸 수 있습니다. 문자나 숫자가 하나는 있어야 합니다.',
  'there cannot be more than': '팀은 {count}개까지 만들 수 있습니다. 먼저 쓰지 않는 팀을 삭제하세요.',
  'a team cannot have more than': '팀 구성원은 {count}명까지입니다.',
  'a user cannot be in more than': '한 사용자는 팀 {count}개까지만 속할 수 있습니다.',
  'the user is not in this team': '이 팀에 속하지 않은 사용자입니다.',
  'there is no such space': '그런 팀 공간이 없습니다. 삭제되었을 수 있습니다.',
  'the name of a space must have 1 to': '팀 공간의 이름은 문자, 숫자와 - _ . @ + 기호로 {count}자까지 쓸 수 있습니다. 공백은 쓸 수 없습니다.',
  'the name of a space must also be valid': '팀 공간의 이름은 폴더 이름으로도 쓸 수 있어야 합니다.',
  'this is shared with a team of yours': '팀에 공유된 항목입니다. 소유자만 공유를 끝낼 수 있습니다.',
  'the user is disabled': '사용이 중지된 사용자입니다.',
  'the user name or the password is wrong': '사용자 이름이나 비밀번호가 틀렸습니다.',
  'you are in no group that may use this server': '이 서버를 사용할 수 있는 그룹에 속해 있지 않습니다.',
  'somebody else has your name here': '이 서버에서 다른 사용자가 같은 이름을 쓰고 있습니다. 관리자에게 문의하세요.',
  'your name in the directory is not': '디렉터리에 등록된 이름은 사용자 이름으로 쓸 수 없습니다. 관리자에게 문의하세요.',
  'the directory has this password': '이 비밀번호는 디렉터리에서 관리합니다. 디렉터리에서 변경하세요.',
  'the password must have at least': '비밀번호는 {count}자 이상이어야 합니다.',
  'the password must have at most': '비밀번호는 {count}바이트 이하여야 합니다.',
  'the password must not be the user name': '사용자 이름은 비밀번호로 쓸 수 없습니다.',
  'the password must not be empty': '비밀번호를 입력하세요.',
  'the password is the secret of an access key': '액세스 키의 비밀 키와 다른 비밀번호를 정하세요.',
  'the code does not match': '코드가 맞지 않습니다. 기기의 시계를 확인하세요.',
  'the secret of your app was lost': '인증 앱의 비밀 키가 마스터 키와 함께 사라졌습니다. 복구 코드나 패스키를 사용하세요.',
  'nobody can sign in until the restore': '복원이 끝날 때까지 로그인할 수 없습니다.',
  'you must have a second factor': '2단계 인증이 필수입니다. 먼저 다른 인증 수단을 추가하세요.',
  'there is no such second factor': '그런 인증 수단이 없습니다. 이미 삭제되었을 수 있습니다.',
  'this passkey was added before': '이미 추가한 패스키입니다.',
  'a passkey needs a name': '나중에 찾아서 삭제할 수 있도록 패스키에 이름을 붙이세요.',
  'passkeys need a host name': '패스키는 IP 주소가 아닌 호스트 이름으로 접속해야 쓸 수 있습니다.',
  'the passkey could not be verified': '패스키를 확인할 수 없습니다.',
  'this is not a mail address': '메일 주소가 아닙니다. ann@example.com 형식으로 입력하세요.',
  'your address comes from the identity provider': '메일 주소는 ID 공급자나 디렉터리에서 관리합니다.',
  'the link has expired, or was used or replaced': '만료되었거나 이미 사용했거나 새 링크로 바뀐 링크입니다. 링크를 다시 요청하세요.',
  'this server sends no mail': '이 서버는 메일을 보내지 않습니다.',
  'the mail was not sent: ': '메일을 보내지 못했습니다. 메일 서버와 설정을 확인하세요. ({rest})',
  'an app password needs a name': '나중에 찾아서 해제할 수 있도록 앱 비밀번호에 이름을 붙이세요.',
  'you cannot share with yourself': '자기 자신과는 공유할 수 없습니다.',
  'share a folder, not the whole drive': '드라이브 전체는 공유할 수 없습니다. 폴더를 공유하세요.',
  'there is no such shared folder': '공유 폴더가 없거나 접근 권한이 없습니다.',
  'your role in this folder does not allow this': '이 폴더에서는 이 작업을 할 권한이 없습니다.',
  'the link would already have expired': '만료일이 이미 지났습니다.',
  'a link must allow at least one download': '링크는 다운로드를 한 번 이상 허용해야 합니다.',
  'the link does not allow uploads': '이 링크로는 업로드할 수 없습니다.',
  'there is no file or folder at this path': '이 위치에 파일이나 폴더가 없습니다.',
  'give a folder, not the whole drive': '드라이브 전체는 넘길 수 없습니다. 폴더를 넘기세요.',
  'the folder already belongs to this user': '이미 이 사용자의 폴더입니다.',
  'this folder is already being given to somebody': '이미 다른 사람에게 넘기는 중인 폴더입니다. 먼저 취소하세요.',
  'too many transfers are open': '진행 중인 넘기기가 너무 많습니다. 하나를 취소하거나 끝날 때까지 기다리세요.',
  'the transfer is past the point': '넘기기가 이미 진행되었거나 끝나서 할 수 없습니다.',
  'there is no such transfer': '그런 넘기기가 없습니다.',
  'there is no such item in the trash': '휴지통에 없는 항목입니다.',
  'the file has no such revision': '이 파일에는 그런 버전이 없습니다.',
  'the file has no such comment': '댓글이 없습니다. 삭제되었을 수 있습니다.',
  'this is the comment of somebody else': '다른 사람의 댓글입니다.',
  'a comment must not be empty': '댓글을 입력하세요.',
  'a comment must not contain control characters': '댓글에는 제어 문자를 쓸 수 없습니다.',
  'a comment can mention at most': '댓글 하나에 {count}명까지 멘션할 수 있습니다.',
  'a search': '검색어가 너무 깁니다. 더 적은 단어로 짧게 입력하세요.',
  '`query` must have one or more words': '검색어를 입력하세요.',
  'the bucket name is taken by another user': '다른 사용자가 쓰고 있는 버킷 이름입니다.',
  'you already own a bucket with this name': '같은 이름의 버킷이 이미 있습니다.',
  'the bucket is not empty': '버킷이 비어 있지 않습니다.',
}

/** By the rule that a name breaks, or else by the code. */
const byCode: Record<string, string> = {
  empty: '이름을 입력하세요.',
  dots: '“.”과 “..”은 이름으로 쓸 수 없습니다.',
  too_long: '이름이 너무 깁니다. {count}바이트까지 쓸 수 있습니다(한글은 한 글자에 3바이트).',
  control_character: '이름에는 제어 문자를 쓸 수 없습니다.',
  slash: '이름에는 “/”를 쓸 수 없습니다.',
  character: 'Windows에서 쓸 수 없는 이름입니다. \\ * ? " < > | 문자를 쓰거나 “C:”처럼 시작할 수 없습니다.',
  ending: '이름은 공백이나 마침표로 끝날 수 없습니다.',
  device_name: 'Windows가 장치 이름으로 쓰는 이름입니다. 다른 이름을 쓰세요.',
  path_too_long: '경로가 너무 깁니다.',
  too_deep: '폴더가 너무 깊이 중첩되어 있습니다.',
  exists: '같은 이름의 항목이 이미 있습니다.',
  not_found: '찾을 수 없습니다. 삭제되었거나 이동되었을 수 있습니다.',
  stale_revision: '그사이에 파일이 변경되었습니다.',
  not_a_folder: '폴더가 아니라 파일입니다.',
  not_a_file: '파일이 아니라 폴더입니다.',
  into_itself: '폴더를 그 폴더 안으로 이동하거나 복사할 수 없습니다.',
  parent_gone: '원래 폴더가 삭제되었습니다. 복원할 위치를 선택하세요.',
  mass_delete_held: '이 기기가 1분 안에 드라이브의 대부분을 삭제해서 삭제가 중지되었습니다. 소유자가 허용할 수 있습니다.',
  too_far_back: '드라이브의 기록이 그 시점까지 남아 있지 않습니다.',
  too_many_entries: '한 번에 {count}개까지만 처리할 수 있습니다.',
  too_many_comments: '댓글 한도에 도달했습니다. 먼저 댓글을 삭제하세요.',
  too_many: '이미 {count}개가 있습니다. 먼저 하나를 해제하세요.',
  quota_exceeded: QUOTA,
  link_expired: '만료된 링크입니다.',
  password_required: '이 링크에는 비밀번호가 필요합니다.',
  wrong_password: '비밀번호가 틀렸습니다.',
  wrong_second_factor: '코드나 패스키가 틀렸거나 이미 사용되었습니다.',
  second_factor_required: '인증 코드를 입력하거나 패스키를 사용하세요.',
  enrolment_required: '먼저 2단계 인증을 설정하세요.',
  begin_again: '시간이 지났거나 그사이에 계정이 변경되었습니다. 처음부터 다시 시도하세요.',
  too_many_attempts: '실패한 시도가 너무 많습니다. {count}초 후에 다시 시도하세요.',
  unauthenticated: '다시 로그인하세요.',
}

/** The server's own words follow these, because only they say what is wrong. */
const general: Record<string, string> = {
  invalid: '요청이 올바르지 않습니다.',
  denied: '허용되지 않는 작업입니다.',
  conflict: '현재 상태에서는 할 수 없는 작업입니다.',
}

export function refusal(code: string, message: string): string {
  const nameless = message.replace(/^`.*`(?= is not a valid )/, '`{}`')
  const found = Object.entries(byMessage).find(([beginning]) => nameless.startsWith(beginning))
  const known = found?.[1] ?? byCode[code]
  const rest = nameless.slice(found?.[0].length)
  return known?.replace('{count}', /\d+/.exec(rest)?.[0] ?? '').replace('{rest}', () => rest) ?? `${general[code] ?? '요청에 실패했습니다.'} (${message})`
}
