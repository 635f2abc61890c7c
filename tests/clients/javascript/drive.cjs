// Tests unmodified JavaScript clients with the drive: `node drive.cjs CASE URL TOKEN [ROOT]`. ROOT names a space.
"use strict";

const assert = require("node:assert");
const { randomBytes } = require("node:crypto");
const { mkdtempSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");

const [, , name, url, token, root] = process.argv;
const tusEndpoint = `${url}/files/tus/${root ? `?root=${root}` : ""}`;
const headers = { Authorization: `Bearer ${token}` };

const stored = async (path) => {
  const query = new URLSearchParams(root ? { path, root } : { path });
  const answer = await fetch(`${url}/files/download?${query}`, { headers });
  assert.strictEqual(answer.status, 200);
  return Buffer.from(await answer.arrayBuffer());
};

const tusUpload = (data, options) =>
  new Promise((resolve, reject) => {
    const tus = require("tus-js-client");
    const upload = new tus.Upload(data, {
      endpoint: tusEndpoint,
      headers,
      chunkSize: 1 << 20,
      retryDelays: null,
      onSuccess: () => resolve(upload),
      onError: reject,
      ...options,
    });
    upload.start();
  });

const dropboxClient = () => {
  const { Dropbox } = require("dropbox");
  const pathRoot = root ? JSON.stringify({ ".tag": "namespace_id", namespace_id: root.split("-")[0] }) : undefined;
  return new Dropbox({ accessToken: token, domain: new URL(url).host, domainDelimiter: "", pathRoot });
};

const cases = {
  async tus() {
    const data = randomBytes(5_000_000);
    await tusUpload(data, { metadata: { filename: "js.bin", path: "/js/" } });
    assert.deepStrictEqual(await stored("/js/js.bin"), data);
  },

  async tusResumes() {
    const data = randomBytes(5_000_000);
    const metadata = { path: "/js/resumed.bin" };
    const begun = await new Promise((resolve, reject) => {
      const tus = require("tus-js-client");
      const upload = new tus.Upload(data, {
        endpoint: tusEndpoint,
        headers,
        metadata,
        chunkSize: 1 << 20,
        retryDelays: null,
        onError: reject,
        onChunkComplete: (_, accepted) => accepted >= 2 << 20 && upload.abort().then(() => resolve(upload.url)),
      });
      upload.start();
    });
    let first;
    const onProgress = (sent) => (first ??= sent);
    await tusUpload(data, { uploadUrl: begun, metadata, onProgress });
    assert.ok(first >= 2 << 20, `it began again at ${first}`);
    assert.deepStrictEqual(await stored("/js/resumed.bin"), data);
  },

  async tusInOneRequest() {
    const data = randomBytes(300_000);
    await tusUpload(data, { metadata: { path: "/js/one.bin" }, uploadDataDuringCreation: true });
    assert.deepStrictEqual(await stored("/js/one.bin"), data);
    await tusUpload(Buffer.alloc(0), { metadata: { path: "/js/empty.bin" } });
    assert.strictEqual((await stored("/js/empty.bin")).length, 0);
  },

  async tusParallel() {
    const data = randomBytes(11_000_001);
    const metadata = { path: "/js/parallel.bin", filetype: "text/x-parts" };
    await tusUpload(data, { parallelUploads: 3, metadata });
    assert.deepStrictEqual(await stored("/js/parallel.bin"), data);
  },

  async tusParallelResumes() {
    const tus = require("tus-js-client");
    const data = randomBytes(11_000_001);
    const kept = join(mkdtempSync(join(tmpdir(), "tus-")), "urls.json");
    const options = {
      parallelUploads: 3,
      metadata: { path: "/js/parallel-resumed.bin" },
      urlStorage: new tus.FileUrlStorage(kept),
      fingerprint: async () => "parallel",
    };
    await new Promise((resolve, reject) => {
      const upload = new tus.Upload(data, {
        endpoint: tusEndpoint,
        headers,
        chunkSize: 1 << 20,
        retryDelays: null,
        onError: reject,
        onProgress: (sent) => sent > 5_000_000 && upload.abort().then(resolve, reject),
        ...options,
      });
      upload.start();
    });
    const requests = [];
    await new Promise((resolve, reject) => {
      const upload = new tus.Upload(data, {
        endpoint: tusEndpoint,
        headers,
        chunkSize: 1 << 20,
        // The aborted request may still be running when this one starts. The client then gets a 409 and tries again.
        retryDelays: [100, 300, 1000],
        onSuccess: resolve,
        onError: reject,
        onBeforeRequest: (request) => requests.push(request.getMethod()),
        ...options,
      });
      upload.findPreviousUploads().then(([previous]) => {
        assert.strictEqual(previous.parallelUploadUrls.length, 3);
        upload.resumeFromPreviousUpload(previous);
        upload.start();
      }, reject);
    });
    assert.deepStrictEqual(await stored("/js/parallel-resumed.bin"), data);
    // One POST, which joins the parts, and fewer than the eleven pieces of a full upload.
    assert.strictEqual(requests.filter((method) => method === "POST").length, 1);
    assert.ok(requests.filter((method) => method === "PATCH").length < 11, requests.join(" "));
  },

  async dropbox() {
    const client = dropboxClient();
    const first = (await client.filesUpload({ path: "/js/ö.txt", contents: "one" })).result;
    const mode = { ".tag": "update", update: first.rev };
    const second = (await client.filesUpload({ path: "/js/ö.txt", contents: "two", mode })).result;
    const revisions = (await client.filesListRevisions({ path: "/js/ö.txt" })).result.entries;
    assert.deepStrictEqual(revisions.map((entry) => entry.rev), [second.rev, first.rev]);
    const file = (await client.filesDownload({ path: "/js/ö.txt" })).result;
    assert.strictEqual(file.fileBinary.toString(), "two");
    await assert.rejects(client.filesGetMetadata({ path: "/js/none" }), (error) => error.status === 409);

    const data = randomBytes(9 << 20);
    const session_id = (await client.filesUploadSessionStart({ contents: data.subarray(0, 4 << 20) })).result.session_id;
    const cursor = (offset) => ({ session_id, offset });
    await client.filesUploadSessionAppendV2({ cursor: cursor(4 << 20), contents: data.subarray(4 << 20, 8 << 20) });
    const commit = { path: "/js/session.bin" };
    await client.filesUploadSessionFinish({ cursor: cursor(8 << 20), commit, contents: data.subarray(8 << 20) });
    assert.deepStrictEqual(await stored("/js/session.bin"), data);

    const listed = (await client.filesListFolder({ path: "/js" })).result;
    assert.ok(listed.entries.some((entry) => entry.path_display === "/js/session.bin"));
    const waiting = client.filesListFolderLongpoll({ cursor: listed.cursor });
    await client.filesDeleteV2({ path: "/js/session.bin" });
    assert.strictEqual((await waiting).result.changes, true);
    const deleted = (await client.filesListFolderContinue({ cursor: listed.cursor })).result.entries;
    assert.deepStrictEqual(deleted.map((entry) => entry[".tag"]), ["deleted"]);
    assert.ok((await client.usersGetCurrentAccount()).result.account_id);
  },

  async dropboxSideBySide() {
    const client = dropboxClient();
    const [data, nothing, block] = [randomBytes((8 << 20) + 5), Buffer.alloc(0), 4 << 20];
    const begun = await client.filesUploadSessionStart({ session_type: { ".tag": "concurrent" }, contents: nothing });
    const { session_id } = begun.result;
    const append = (offset) =>
      client.filesUploadSessionAppendV2({
        cursor: { session_id, offset },
        contents: data.subarray(offset, offset + block),
      });
    await Promise.all([2 * block, block, 0].map(append));
    const cursor = { session_id, offset: data.length };
    await client.filesUploadSessionAppendV2({ cursor, close: true, contents: nothing });
    await client.filesUploadSessionFinish({ cursor, commit: { path: "/js/concurrent.bin" }, contents: nothing });
    assert.deepStrictEqual(await stored("/js/concurrent.bin"), data);
  },

  async dropboxBatch() {
    const client = dropboxClient();
    const { session_ids } = (await client.filesUploadSessionStartBatch({ num_sessions: 3 })).result;
    const cursor = (session_id, offset) => ({ session_id, offset });
    const texts = ["one", "two", "six"];
    const fill = (session_id, at) =>
      client.filesUploadSessionAppendV2({ cursor: cursor(session_id, 0), close: true, contents: texts[at] });
    await Promise.all(session_ids.map(fill));
    const entries = session_ids.map((session_id, at) => ({
      cursor: cursor(session_id, 3),
      commit: { path: `/js-batch/${at}.txt` },
    }));
    const finished = (await client.filesUploadSessionFinishBatchV2({ entries })).result.entries;
    assert.deepStrictEqual(finished.map((entry) => entry[".tag"]), ["success", "success", "success"]);
    for (const [at, text] of texts.entries()) {
      assert.strictEqual((await stored(`/js-batch/${at}.txt`)).toString(), text);
    }
  },

  async dropboxRestoresAndMoves() {
    const client = dropboxClient();
    const path = "/js-moves/a.txt";
    const first = (await client.filesUpload({ path, contents: "one" })).result;
    await client.filesUpload({ path, contents: "two", mode: { ".tag": "overwrite" } });
    const restored = (await client.filesRestore({ path, rev: first.rev })).result;
    assert.strictEqual(restored.content_hash, first.content_hash);
    assert.strictEqual((await stored(path)).toString(), "one");
    const moved = (await client.filesMoveV2({ from_path: path, to_path: "/js-moves/b.txt" })).result.metadata;
    assert.deepStrictEqual([moved.id, moved.path_display], [first.id, "/js-moves/b.txt"]);
    await client.filesDeleteV2({ path: "/js-moves/b.txt" });
    // Deleted files can be restored, too.
    await client.filesRestore({ path: "/js-moves/b.txt", rev: first.rev });
    assert.strictEqual((await stored("/js-moves/b.txt")).toString(), "one");
  },
};

cases[name]().catch((error) => {
  console.error(error);
  process.exit(1);
});
