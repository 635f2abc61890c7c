//! Keeps a body on the disks for the length of a request, so that it is verified as a whole before any of it is used.
//! Invariant: no record refers to a staged body. Its read protects it from the sweep.

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use onggi_cluster::DataClient;
use onggi_cluster::metadata::object::Content;
use onggi_cluster::metadata::object::command::WriteCondition;
use onggi_cluster::metadata::object::opaque::ETagMode;

use crate::access::principal::Principal;
use crate::error::{Error, Result};
use crate::name::ObjectTarget;
use crate::objects::ObjectService;
use crate::objects::body::{Body, receive};

pub struct StagedBody {
    pub md5: [u8; 16],
    /// Dropping the stream frees the body.
    pub pieces: BoxStream<'static, Result<Bytes>>,
}

struct DiscardOnDrop {
    data: DataClient,
    content: Content,
}

impl Drop for DiscardOnDrop {
    fn drop(&mut self) {
        self.data.discard_staged(&self.content);
    }
}

impl ObjectService {
    /// Admits, receives and verifies a body as `put` does, but creates no object. The caller takes the memory for the
    /// upload.
    pub async fn stage(&self, principal: &Principal, target: &ObjectTarget, body: Body) -> Result<StagedBody> {
        let owner = self.admit(principal, target, &WriteCondition::None, body.bytes).await?.owner;
        if self.data.encrypts_all() {
            self.metadata.require_encryption(&self.data).await?;
        }
        let received = Box::pin(receive(body, self.data.staging_writer(owner), None, ETagMode::Md5)).await?;
        let bytes = received.content.bytes;
        let staged = DiscardOnDrop { data: self.data.clone(), content: received.content.content };
        let read = (bytes > 0).then(|| self.data.read(&staged.content, bytes, 0..bytes));
        let pieces = futures::stream::iter(read).flatten().map(move |piece| {
            let _staged = &staged;
            piece.map_err(Error::from)
        });
        Ok(StagedBody { md5: received.md5, pieces: pieces.boxed() })
    }
}
