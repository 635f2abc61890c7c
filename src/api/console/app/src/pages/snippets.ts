// Examples for other programs that access the same files, with the address of this server and the name of the user.
import type { CreatedKey, KeyLimits } from '../api/types'
import { quoted, type Word } from '../words/words'

export interface Snippet {
  title: Word
  /** A text above the example, in which `{bucket}` is the bucket of the drive. */
  note?: Word
  /** Whether it works with any bucket, and not only with the drive. */
  ofBuckets?: true
  text: string
}

/**
 * `key` is a new access key with its limits, if one was just created, so that the examples work unchanged. `drive` is the
 * bucket of the user's drive.
 */
export function snippets(user: string, drive: string, s3: string, key: CreatedKey & Partial<KeyLimits>): Snippet[] {
  const { host, origin } = location
  const { buckets = [], prefix = '' } = key
  const [bucket = drive] = buckets
  const note = bucket === drive ? 'connect_s3_text' : buckets.length > 1 ? 'connect_s3_limited' : undefined
  const place = `${bucket}/${prefix}`
  const copied = key.read_only ? [`onggi:${place}`, 'photos'] : ['photos', `onggi:${place}photos`]
  return [
    {
      title: 'connect_sync',
      note: 'connect_sync_text',
      text: `onggi drive login ${quoted(origin)} --user ${quoted(user)}
onggi drive sync ~/Documents /Documents`,
    },
    {
      title: 'connect_curl',
      text: `curl -u ${user} --data-binary @photo.jpg \\
  "${origin}/files/upload?uploadType=media&path=/photo.jpg"`,
    },
    {
      title: 'connect_rclone',
      note,
      ofBuckets: true,
      text: `rclone config create onggi s3 provider=Minio endpoint=${s3} \\
  access_key_id=${key.access_key} secret_access_key=${key.secret_key}
rclone copy ${copied.map(quoted).join(' ')}`,
    },
    {
      title: 'connect_s3',
      note,
      ofBuckets: true,
      text: `export AWS_ACCESS_KEY_ID=${key.access_key} AWS_SECRET_ACCESS_KEY=${key.secret_key}
export AWS_ENDPOINT_URL=${s3} AWS_REGION=us-east-1
aws s3 ls ${quoted(`s3://${place}`)}`,
    },
    {
      title: 'connect_python',
      text: `from google.resumable_media.requests import ResumableUpload
from requests import Session

session = Session()
session.auth = ("${user}", "APP-PASSWORD")
upload = ResumableUpload("${origin}/files/upload?uploadType=resumable", 8 << 20)
with open("film.mp4", "rb") as film:
    upload.initiate(session, film, {"path": "/film.mp4"}, "video/mp4")
    while not upload.finished:
        upload.transmit_next_chunk(session)`,
    },
    {
      title: 'connect_dropbox',
      note: 'connect_dropbox_text',
      text: `import os

for name in ["API", "API_CONTENT", "API_NOTIFY", "WEB"]:
    os.environ[f"DROPBOX_{name}_HOST"] = "${host}"
import dropbox

flow = dropbox.DropboxOAuth2FlowNoRedirect("my program", use_pkce=True, token_access_type="offline")
print("Sign in at", flow.start())
signed_in = flow.finish(input("Code: ").strip())
drive = dropbox.Dropbox(oauth2_refresh_token=signed_in.refresh_token, app_key="my program")
print(drive.files_list_folder("").entries)`,
    },
  ]
}
