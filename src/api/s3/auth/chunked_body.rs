//! aws-chunked bodies: `size[;chunk-signature=…]\r\n payload \r\n … 0[;…]\r\n trailers \r\n`.
//! Amazon S3 API Reference, "Signature Calculations for the Authorization Header: Transferring Payload in Multiple
//! Chunks" and "… Including Trailing Headers".
//! Owns: the framing, and the signatures of chunks and trailers.
//! Invariant: memory is limited to one line and the announced trailers. The payload is returned as slices of the input.

use bytes::{Buf, Bytes};

use crate::auth::sha256::{HexDigest, Sha256};
use crate::auth::signature::{EMPTY_SHA256, SigningKey, matches};
use crate::error::{ErrorCode, Result, S3Error};

/// Minimum size of all chunks except the last one.
const CHUNK_BYTES_MIN: u64 = 8 * 1024;

/// `size;chunk-signature=<64>` has 90 bytes. A trailer is a name and a base64 value.
const LINE_BYTES_MAX: usize = 1024;

#[derive(Debug)]
pub struct ChunkedMode {
    pub signer: Option<ChunkSigner>,
    pub trailer: bool,
    /// Allowed names of trailers, in lower case.
    pub announced: Vec<String>,
}

/// Headers after the body, with names in lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trailers(Vec<(String, String)>);

impl Trailers {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(existing, _)| existing == name).map(|(_, value)| value.as_str())
    }
}

#[derive(Debug)]
pub struct ChunkedDecoder {
    mode: ChunkedMode,
    /// The length of the payload, or `None` if the request did not specify it.
    expected_bytes: Option<u64>,
    seen_bytes: u64,
    last_chunk_bytes: Option<u64>,
    state: State,
    /// The incomplete line at the end of the input.
    line: Vec<u8>,
    trailers: Vec<(String, String)>,
    trailer_signature: Option<String>,
}

#[derive(Debug)]
enum State {
    ChunkHeader,
    Payload { remaining_bytes: u64, signed: Option<(Box<Sha256>, String)> },
    ChunkEnd,
    TrailerLine,
    Done,
}

impl ChunkedDecoder {
    pub fn new(mode: ChunkedMode, expected_bytes: Option<u64>) -> Self {
        Self {
            mode,
            expected_bytes,
            seen_bytes: 0,
            last_chunk_bytes: None,
            state: State::ChunkHeader,
            line: Vec::new(),
            trailers: Vec::new(),
            trailer_signature: None,
        }
    }

    pub fn decode(&mut self, input: &mut Bytes) -> Result<Option<Bytes>> {
        while input.has_remaining() {
            match &mut self.state {
                State::Payload { remaining_bytes, signed } => {
                    let take = usize::try_from(*remaining_bytes).unwrap_or(usize::MAX).min(input.len());
                    let piece = input.split_to(take);
                    *remaining_bytes -= piece.len() as u64;
                    if let Some((hasher, _)) = signed {
                        hasher.update(&piece);
                    }
                    if *remaining_bytes == 0 {
                        self.end_of_payload()?;
                    }
                    return Ok(Some(piece));
                }
                State::ChunkHeader => {
                    if let Some(line) = self.read_line(input)? {
                        self.chunk_header(&line)?;
                    }
                }
                State::ChunkEnd => {
                    if let Some(line) = self.read_line(input)? {
                        if !line.is_empty() {
                            return Err(malformed("The payload of a chunk is longer than specified in its header."));
                        }
                        self.state = State::ChunkHeader;
                    }
                }
                State::TrailerLine => {
                    if let Some(line) = self.read_line(input)? {
                        self.trailer_line(&line)?;
                    }
                }
                State::Done => {
                    // Some clients send an additional line break at the end.
                    if input.iter().any(|byte| !matches!(byte, b'\r' | b'\n')) {
                        return Err(malformed("There is data after the last chunk."));
                    }
                    input.clear();
                }
            }
        }
        Ok(None)
    }

    pub fn finish(mut self) -> Result<Trailers> {
        // Some clients omit the empty line at the very end.
        let at_line_start = matches!(self.state, State::TrailerLine) && self.line.is_empty();
        let is_complete = self.expected_bytes.is_none_or(|bytes| bytes == self.seen_bytes);
        if !(at_line_start || matches!(self.state, State::Done)) || !is_complete {
            return Err(ErrorCode::IncompleteBody.into());
        }
        if let (Some(signer), true) = (&mut self.mode.signer, self.mode.trailer) {
            let Some(signature) = &self.trailer_signature else { return Err(ErrorCode::MalformedTrailerError.into()) };
            signer.verify_trailers(&self.trailers, signature)?;
        }
        Ok(Trailers(self.trailers))
    }

    fn chunk_header(&mut self, line: &str) -> Result<()> {
        let (size, extension) = line.split_once(';').unwrap_or((line, ""));
        let size = size.trim_matches(' ');
        let is_hex = (1..=16).contains(&size.len()) && size.bytes().all(|byte| byte.is_ascii_hexdigit());
        let chunk_bytes = match u64::from_str_radix(size, 16) {
            Ok(bytes) if is_hex => bytes,
            _ => return Err(malformed("The size of a chunk must be a number.")),
        };
        // The minimum does not apply to the last chunk, so the previous chunk is checked when another one follows.
        if chunk_bytes > 0 && self.last_chunk_bytes.is_some_and(|bytes| bytes < CHUNK_BYTES_MIN) {
            return Err(S3Error::new(ErrorCode::InvalidChunkSizeError)
                .field("BadChunkSize", self.last_chunk_bytes.unwrap_or_default().to_string()));
        }
        self.seen_bytes = self.seen_bytes.saturating_add(chunk_bytes);
        if self.expected_bytes.is_some_and(|bytes| self.seen_bytes > bytes) {
            return Err(ErrorCode::IncompleteBody.into());
        }
        self.last_chunk_bytes = Some(chunk_bytes);
        let signed = match &self.mode.signer {
            None => None,
            Some(_) => {
                let signature = extension.strip_prefix("chunk-signature=");
                let signature = signature.ok_or_else(|| malformed("A chunk has no signature."))?;
                Some((Box::default(), signature.to_owned()))
            }
        };
        self.state = State::Payload { remaining_bytes: chunk_bytes, signed };
        if chunk_bytes == 0 {
            self.end_of_payload()?;
        }
        Ok(())
    }

    /// Verifies the signature of a complete chunk. An empty chunk is the last one.
    fn end_of_payload(&mut self) -> Result<()> {
        let is_last = self.last_chunk_bytes == Some(0);
        let next = if is_last { State::TrailerLine } else { State::ChunkEnd };
        let finished = std::mem::replace(&mut self.state, next);
        if let (State::Payload { signed: Some((hasher, signature)), .. }, Some(signer)) =
            (finished, &mut self.mode.signer)
        {
            signer.verify_chunk(&hasher.finish(), &signature)?;
        }
        Ok(())
    }

    fn trailer_line(&mut self, line: &str) -> Result<()> {
        if line.is_empty() {
            // In the examples of AWS, an empty line separates the trailers from their signature.
            let expects_signature = self.mode.signer.is_some()
                && self.mode.trailer
                && self.trailer_signature.is_none()
                && !self.trailers.is_empty();
            if !expects_signature {
                self.state = State::Done;
            }
            return Ok(());
        }
        let (name, value) = line.split_once(':').ok_or(ErrorCode::MalformedTrailerError)?;
        let blank = [' ', '\t'];
        let name = name.trim_matches(blank).to_ascii_lowercase();
        let value = value.trim_matches(blank).to_owned();
        let repeated = self.trailers.iter().any(|(existing, _)| *existing == name);
        if name == "x-amz-trailer-signature" && self.trailer_signature.is_none() {
            self.trailer_signature = Some(value);
        } else if self.mode.trailer && self.mode.announced.contains(&name) && !repeated {
            self.trailers.push((name, value));
        } else {
            return Err(ErrorCode::MalformedTrailerError.into());
        }
        Ok(())
    }

    /// Returns the next line without its line break, or `None` if it is incomplete.
    fn read_line(&mut self, input: &mut Bytes) -> Result<Option<String>> {
        let end = input.iter().take(LINE_BYTES_MAX).position(|&byte| byte == b'\n');
        let take = end.map_or(input.len(), |end| end + 1);
        if self.line.len() + take > LINE_BYTES_MAX {
            return Err(self.line_error("A chunk header is too long."));
        }
        self.line.extend_from_slice(&input.split_to(take));
        if end.is_none() {
            return Ok(None);
        }
        let line = String::from_utf8(std::mem::take(&mut self.line));
        let line = line.map_err(|_| self.line_error("A chunk header is not valid UTF-8."))?;
        let line = line.strip_suffix('\n').unwrap_or(&line);
        Ok(Some(line.strip_suffix('\r').unwrap_or(line).to_owned()))
    }

    fn line_error(&self, message: &'static str) -> S3Error {
        match self.state {
            State::TrailerLine => ErrorCode::MalformedTrailerError.into(),
            _ => malformed(message),
        }
    }
}

fn malformed(message: &'static str) -> S3Error {
    S3Error::invalid_request(message)
}

// Chunk signatures. Each one depends on the previous one, and the first one on that of the request, so chunks cannot be
// dropped, repeated or reordered.

#[derive(Clone, Debug)]
pub struct ChunkSigner {
    key: SigningKey,
    date_time: String,
    scope: String,
    previous: String,
}

impl ChunkSigner {
    /// `seed` is the signature of the request.
    pub fn new(key: SigningKey, date_time: String, scope: String, seed: String) -> Self {
        Self { key, date_time, scope, previous: seed }
    }

    pub(crate) fn verify_chunk(&mut self, payload_hash: &[u8; 32], signature: &str) -> Result<()> {
        let payload_hash = HexDigest::new(payload_hash);
        self.verify("AWS4-HMAC-SHA256-PAYLOAD", &[EMPTY_SHA256, payload_hash.as_str()].join("\n"), signature)
    }

    /// Verifies the trailers in the order of their arrival, each as `name:value` with a line feed.
    pub(crate) fn verify_trailers(&mut self, trailers: &[(String, String)], signature: &str) -> Result<()> {
        let canonical: String = trailers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        self.verify("AWS4-HMAC-SHA256-TRAILER", HexDigest::sha256(canonical.as_bytes()).as_str(), signature)
    }

    fn verify(&mut self, algorithm: &str, digest: &str, signature: &str) -> Result<()> {
        let string_to_sign =
            [algorithm, self.date_time.as_str(), self.scope.as_str(), self.previous.as_str(), digest].join("\n");
        if !matches(self.key.sign(&string_to_sign).as_str(), signature) {
            return Err(S3Error::new(ErrorCode::SignatureDoesNotMatch)
                .field("StringToSign", string_to_sign)
                .field("SignatureProvided", signature));
        }
        signature.clone_into(&mut self.previous);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
