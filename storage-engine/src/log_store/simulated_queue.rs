//! Simulated queue, for tests only. On a simulated thread, where nothing may block, its writer is a task. Elsewhere the
//! writer is a thread.

use onggi_tasks::simulation;
use onggi_types::error::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;

use super::queue::{self, Message, writer_panicked, writer_stopped};
use super::writer::{ROUND_REQUESTS_MAX, Writer};

/// Has the methods of `queue::Queue`.
pub(super) enum Queue {
    Thread(queue::Queue),
    Task { sender: UnboundedSender<Message>, writer: Mutex<Option<JoinHandle<()>>> },
}

impl Queue {
    pub fn start(writer: Writer) -> Result<Self> {
        if !simulation::is_simulated() {
            return queue::Queue::start(writer).map(Self::Thread);
        }
        let (sender, requests) = unbounded_channel();
        let writer = Mutex::new(Some(tokio::spawn(run(writer, requests))));
        Ok(Self::Task { sender, writer })
    }

    pub fn send(&self, message: Message) -> Result<()> {
        match self {
            Self::Thread(queue) => queue.send(message),
            Self::Task { sender, .. } => sender.send(message).map_err(|_| writer_stopped()),
        }
    }

    pub fn fail_all(&self, error: &Error) {
        match self {
            Self::Thread(queue) => queue.fail_all(error),
            // A simulated disk always answers.
            Self::Task { .. } => {}
        }
    }

    pub async fn stop(&self) -> Result<()> {
        let writer = match self {
            Self::Thread(queue) => return queue.stop().await,
            Self::Task { writer, .. } => writer,
        };
        // A failed send means that the writer has stopped already.
        let _ = self.send(Message::Stop);
        let Some(task) = writer.lock().take() else { return Ok(()) };
        task.await.map_err(|_| writer_panicked())
    }
}

/// Like `Writer::run`. The simulation determines how long a sync takes.
async fn run(mut writer: Writer, mut queue: UnboundedReceiver<Message>) {
    while let Some(Message::Request(first)) = queue.recv().await {
        let mut requests = vec![first];
        let mut running = true;
        while running && requests.len() < ROUND_REQUESTS_MAX {
            match queue.try_recv() {
                Ok(Message::Request(request)) => requests.push(request),
                Ok(Message::Stop) => running = false,
                Err(_) => break,
            }
        }
        let written = writer.write(&requests);
        if let (Ok(true), Some(time)) = (&written, writer.shared.rocks.simulated_sync_time()) {
            let poison = writer.shared.poison.clone();
            let _pending = poison.track_write();
            tokio::time::sleep(time).await;
        }
        writer.end_round(written, &mut requests);
        if !running {
            return;
        }
    }
}
