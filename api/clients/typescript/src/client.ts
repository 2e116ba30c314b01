// SPDX-License-Identifier: Apache-2.0
// The methods of the client.
import { type Pieces, stopAnswer, streamAnswer } from "./answers.js";
import { MAX_NEWEST } from "./copies.js";
import { demand } from "./errors.js";
import { Feed } from "./feed.js";
import { Answer, Follower } from "./follow.js";
import type {
  AddressedMessage,
  AnswerOptions,
  BatchOptions,
  CallOptions,
  CertificateOptions,
  ChannelsOptions,
  ClearOptions,
  ClientOptions,
  DeleteOptions,
  DeletesOptions,
  DryRunOptions,
  EditOptions,
  EraseOptions,
  FeedOptions,
  FollowAnswerOptions,
  HistoryOptions,
  IdOptions,
  JobsOptions,
  LimitOptions,
  ListOptions,
  LoadOlderOptions,
  NewMessage,
  OwnChannels,
  RangeOptions,
  RequestOptions,
  RetentionOptions,
  RuleOptions,
  SearchOptions,
  Selector,
  SendManyOptions,
  SendOptions,
  SinceOptions,
  StartDeleteOptions,
  StateOptions,
  StreamAnswerOptions,
  SyncOptions,
  TailOptions,
  Time,
  Users,
  WatchOptions,
} from "./options.js";
import {
  type Members,
  OWN,
  PLACE,
  SELECTOR,
  channelMembers,
  durationOf,
  filterMembers,
  idMembers,
  milliseconds,
  only,
  optionalTime,
  pathOf,
  segment,
  selectorMembers,
  timeMembers,
  whole,
  withName,
} from "./parameters.js";
import { type Json, messageOf, payloadMembers } from "./payloads.js";
import { Poller } from "./poller.js";
import type {
  AnswerEvent,
  Channel,
  ChannelRetention,
  Consumer,
  CopyCache,
  Counts,
  DeleteRecord,
  DeleteStatus,
  Deleted,
  Edited,
  Erasure,
  ExportedMessage,
  Job,
  Message,
  Rule,
  Sent,
  SeqRange,
  StartedJob,
  Store,
  Stream,
  TailEvent,
} from "./shapes.js";
import { Export, Hits, ListedMessages, Newest, Pages, streamOf } from "./streams.js";
import { Sync, Watch } from "./sync.js";
import { Tail } from "./tail.js";
import { type Call, MAY_RESEND, SCAN_TIME, Transport, type Write } from "./transport.js";
import * as writes from "./writes.js";

const MESSAGE = ["fromUid", "clientMsgNo", "ttl", "timestamp"] as const;
const BATCH = ["clientMsgNo", "ifMatch", "unlessEmpty"] as const;
const ID = ["fromUid", "sentBefore"] as const;
const EDIT = ["expectedVersion", "erase", "reason", "operator"] as const;
const DELETE = ["erase", "reason", "operator", "dryRun", "ifMatch"] as const;
const JOB = ["block", "forgetChannels", "reason", "operator"] as const;
const RETENTION = ["maxAge", "maxMessages", "maxBytes", "dryRun"] as const;

function retentionMembers({ maxAge, maxMessages, maxBytes, dryRun }: LimitOptions): Members {
  return { max_age: durationOf(maxAge), max_messages: maxMessages, max_bytes: maxBytes, dry_run: dryRun };
}

function periodMembers({ since, until }: { since?: Time; until?: Time }): Members {
  return { since: optionalTime("since", since), until: optionalTime("until", until) };
}

/**
 * A channel is "TYPE/ID", such as "2/room-1". A prefix is "TYPE/" with the start of an id.
 * Each method can throw a LetheError. options.ts describes the options.
 */
export class Client {
  // Functions hide the state from a reactive Proxy around the client, and the token from a log of the client.
  private readonly net: () => Transport;
  private readonly poller: () => Poller;

  /** servers: the URLs of some nodes, as a list or with commas. */
  constructor(servers: string | readonly string[] = "http://localhost:5001", options: ClientOptions = {}) {
    const net = new Transport(servers, options);
    const poller = new Poller(net);
    this.net = () => net;
    this.poller = () => poller;
  }

  // Writing

  /** Stores a message once. payload: a string, bytes or a JSON value. */
  async send(channel: string, payload: unknown, options: SendOptions): Promise<Sent> {
    only(options, [...MESSAGE, "expectedLastSeq", "ifMatch", "unlessEmpty"]);
    const key = options.clientMsgNo || writes.newKey();
    const call: Call = {
      method: "POST",
      path: pathOf(channel) + "/messages",
      body: { ...writes.messageBody({ ...options, payload }, key), expected_last_seq: options.expectedLastSeq },
      headers: writes.condition(options),
      expect: "message_seq",
      signal: options.signal,
    };
    const sent = await this.net().write(call, writes.sendWrite(key));
    writes.checkStored([sent]);
    return sent;
  }

  /** Stores all messages in their order, or none: at most 1,024 messages and 8 MiB. */
  async batch(channel: string, messages: Iterable<NewMessage>, options: BatchOptions = {}): Promise<Sent[]> {
    only(options, BATCH);
    const path = pathOf(channel) + "/messages:batch";
    const key = options.clientMsgNo || writes.newKey();
    const bodies = [...messages].map((one, at) => {
      only(one, ["payload", ...MESSAGE]);
      return writes.messageBody(one, `${key}-${at}`);
    });
    if (bodies.length === 0) return [];
    const call: Call = {
      method: "POST",
      path,
      body: { messages: bodies },
      query: { atomic: true },
      headers: writes.condition(options),
      expect: "results",
      signal: options.signal,
    };
    const { results } = await this.net().write(call, writes.sendWrite(key));
    writes.checkStored(results);
    return results;
  }

  /** Stores up to 1,024 messages, each in its own `channel`. Throws Incomplete if some are refused. */
  async sendMany(messages: Iterable<AddressedMessage>, options: SendManyOptions = {}): Promise<Sent[]> {
    only(options, ["clientMsgNo"]);
    const list = [...messages];
    for (const one of list) only(one, ["channel", "payload", ...MESSAGE]);
    return writes.sendMany(this.net(), list, options.clientMsgNo || writes.newKey(), options.signal);
  }

  /** Replaces a payload. Throws Conflict if the message has another version, and NotFound if it was deleted. */
  async edit(channel: string, seq: number, payload: unknown, options: EditOptions): Promise<Edited> {
    only(options, EDIT);
    const path = pathOf(channel) + "/messages";
    const read = { path, query: { seqs: whole("seq", seq) }, expect: "messages" };
    return this.replace({ method: "PUT", path: `${path}/${seq}` }, read, payload, options);
  }

  /** Edits the message that `messageById` finds. */
  async editById(
    channel: string,
    clientMsgNo: string,
    payload: unknown,
    options: EditOptions & IdOptions,
  ): Promise<Edited> {
    only(options, [...EDIT, ...ID]);
    const query = idMembers(clientMsgNo, options);
    const read = { path: pathOf(channel) + "/messages:find", query, expect: "message_seq" };
    return this.replace({ method: "POST", path: pathOf(channel) + "/messages:edit", query }, read, payload, options);
  }

  /** read: finds the message. */
  private async replace(
    call: Omit<Call, "expect" | "signal">,
    read: Omit<Call, "method" | "signal">,
    payload: unknown,
    options: EditOptions,
  ): Promise<Edited> {
    const { expectedVersion, erase, reason, operator, signal } = options;
    const body = { ...payloadMembers(payload), expected_version: expectedVersion, erase, reason, operator };
    const before = await writes.readBefore(this.net(), { ...read, method: "GET", signal });
    const message = before?.messages?.[0] ?? before;
    const isCurrent = message?.message_seq !== undefined && (message.version ?? 1) === expectedVersion;
    const write: Write = {
      isHarmlessLate: true, // it names a version
      // The server recognizes a second copy until the next edit.
      isDoubtful: (refusal) => isCurrent && refusal.status === 412 && refusal.version !== expectedVersion + 1,
    };
    return this.net().write({ ...call, body, expect: "version", signal }, write);
  }

  // Reading

  /** Returns one message. Throws NotFound, with the code "seq_deleted" if it was deleted. */
  async message(channel: string, seq: number, options: CallOptions = {}): Promise<Message> {
    return messageOf(await this.get(`${pathOf(channel)}/messages/${whole("seq", seq)}`, "message_seq", options));
  }

  /** Returns the newest message that was sent with this `clientMsgNo`. Throws NotFound if there is none. */
  async messageById(channel: string, clientMsgNo: string, options: IdOptions = {}): Promise<Message> {
    only(options, ID);
    const path = pathOf(channel) + "/messages:find";
    const query = idMembers(clientMsgNo, options);
    const { signal } = options;
    return messageOf(await this.net().read({ method: "GET", path, query, expect: "message_seq", signal }));
  }

  /**
   * Yields the messages between the bounds, oldest first. It reads pages as it needs them.
   *
   * As over HTTP, `limit` selects the newest messages, or with `afterSeq` or `since` the oldest. With `newestFirst` it
   * always selects the newest.
   */
  history(channel: string, options: HistoryOptions = {}): Stream<Message> {
    const path = pathOf(channel) + "/messages";
    only(options, ["seqs", "afterSeq", "beforeSeq", "since", "until", "newestFirst", "limit"]);
    if ("seqs" in options) {
      only(options, ["seqs"]);
      return streamOf(new ListedMessages(this.net(), path, options.seqs), options.signal);
    }

    const { afterSeq, beforeSeq, since, newestFirst, limit, signal } = options;
    const hasLowerBound = (afterSeq ?? since) !== undefined;
    const fromTheEnd = newestFirst || (limit !== undefined && !hasLowerBound);
    const order = fromTheEnd ? "desc" : "asc";
    const start = { after_seq: afterSeq, before_seq: beforeSeq, ...periodMembers(options), order };
    const pages = new Pages<Message>(this.net(), { path, member: "messages", convert: messageOf, limit, start });
    return streamOf(fromTheEnd && !newestFirst ? new Newest(pages) : pages, signal);
  }

  /** Returns the state of a channel, with its `etag`. A channel that was never used is empty. */
  async channel(channel: string, options: CallOptions = {}): Promise<Channel> {
    only(options, []);
    const call: Call = { method: "GET", path: pathOf(channel), expect: "last_seq", signal: options.signal };
    const reply = await this.net().call(call);
    const etag = (reply.headers.get("ETag") ?? "").replace(/^W\//, ""); // a proxy that compresses adds W/
    return { ...withName(reply.value), etag };
  }

  /**
   * Yields the messages with all of 1 to 16 words or phrases, newest first. Case makes no difference. It scans older
   * messages as it needs them.
   */
  search(words: readonly string[], options: SearchOptions): Stream<ExportedMessage> {
    only(options, ["channels", "prefix", "fromUid", "payloadMember", "since", "before", "limit"]);
    demand(options.channels === undefined || Array.isArray(options.channels), "'channels' must be a list");
    const search: Members = {
      ...filterMembers(options.prefix),
      words,
      channels: options.channels?.map(channelMembers),
      from_uid: options.fromUid,
      payload_member: options.payloadMember,
      since: optionalTime("since", options.since),
      before: optionalTime("before", options.before),
    };
    return streamOf(new Hits(this.net(), search, options.limit), options.signal);
  }

  /** Yields the channels whose names begin with `prefix`, by name. */
  channels(prefix?: string, options: ChannelsOptions = {}): Stream<Channel> {
    only(options, ["recent", "includeEmpty", "includeFirstMessage", "limit"]);
    const filters: Members = { ...filterMembers(prefix), order: options.recent ? "recent" : "name" };
    if (options.includeEmpty === false) filters.include_empty = false;
    if (options.includeFirstMessage) filters.include_first_message = true;
    const convert: typeof withName = (item) =>
      withName(item.first_message ? { ...item, first_message: messageOf(item.first_message) } : item);
    return this.list("/v1/channels", "channels", convert, filters, options);
  }

  /**
   * Yields new messages, edits and deletes until it is closed, and each message once.
   *
   * It begins at the `position` of an event, a history or a Copy, else after `afterSeq`, else at the first iteration.
   * Only a position brings earlier deletes. All tails, watches and syncs of a client wait on one connection.
   */
  tail(channel: string, options: TailOptions = {}): Stream<TailEvent> {
    only(options, ["afterSeq", "position", "heartbeat"]);
    return streamOf(new Tail(this.net(), this.poller(), channel, options), options.signal);
  }

  // Streamed answers

  /**
   * Writes an answer: one message that is open, and grows with the pieces of a text, until they end.
   *
   * If `pieces` throws, or the signal aborts, the answer is deleted. If it is stopped, it is returned as a `duplicate`.
   * Throws Conflict if the question or the answer is deleted meanwhile, or if another call is writing this answer.
   */
  async streamAnswer(
    channel: string,
    questionSeq: number,
    pieces: Pieces,
    options: StreamAnswerOptions,
  ): Promise<Sent> {
    only(options, ["fromUid", "clientMsgNo", "payload", "ttl", "timestamp", "onBegin"]);
    return streamAnswer(new Answer(this.net(), channel, questionSeq, options), pieces, options);
  }

  /**
   * Ends the `streamAnswer` with these arguments, in any process, and returns the answer with its text so far.
   * An answer that has ended stays as it is. Throws NotFound if it has not begun, or was deleted.
   */
  async stopAnswer(channel: string, questionSeq: number, options: AnswerOptions): Promise<Message> {
    only(options, ["fromUid", "clientMsgNo"]);
    return stopAnswer(new Answer(this.net(), channel, questionSeq, options));
  }

  /**
   * Yields the text so far of the `streamAnswer` with these arguments, whenever it grows. Ends with the event "done" or
   * "gone".
   */
  followAnswer(channel: string, questionSeq: number, options: FollowAnswerOptions): Stream<AnswerEvent> {
    only(options, ["fromUid", "clientMsgNo", "wait", "heartbeat"]);
    const answer = new Answer(this.net(), channel, questionSeq, options);
    return streamOf(new Follower(answer, this.poller(), options), options.signal);
  }

  // Copies

  /**
   * Brings the Copy of each channel up to date. Returns the channels whose messages or unread count have changed.
   *
   * If a channel fails, the others are brought up to date before the error is thrown. So after an error or an abort,
   * any copy may have changed. A 403 for one channel empties its copy. A 401 or 403 for the whole request
   * empties none.
   */
  async sync(cache: CopyCache, channels: Iterable<string>, options: SyncOptions = {}): Promise<string[]> {
    only(options, ["newest", "wait"]);
    const sync = new Sync(this.net(), this.poller(), cache, channels, options.newest);
    return sync.run(milliseconds("wait", options.wait === undefined ? 0 : options.wait), options.signal);
  }

  /**
   * Repeats `sync` until it is closed, and yields the channels that have changed.
   * The first list comes as soon as the copies are up to date. If a channel fails, the changes of the others come
   * before its error.
   */
  watch(cache: CopyCache, channels: Iterable<string>, options: WatchOptions = {}): Stream<string[]> {
    only(options, ["newest", "heartbeat"]);
    const sync = new Sync(this.net(), this.poller(), cache, channels, options.newest);
    return streamOf(new Watch(sync, milliseconds("heartbeat", options.heartbeat ?? 15_000, 1)), options.signal);
  }

  /**
   * Adds older messages to the Copy of a channel, and returns them, oldest first.
   * From then on, `sync` and `watch` keep them right, and new messages do not displace them, until `trim`.
   */
  async loadOlder(cache: CopyCache, channel: string, options: LoadOlderOptions = {}): Promise<Message[]> {
    only(options, ["limit"]);
    const limit = whole("limit", options.limit ?? 50, 1, MAX_NEWEST);
    return new Sync(this.net(), this.poller(), cache, [channel], limit).loadOlder(limit, options.signal);
  }

  /**
   * Brings a Store of all channels that begin with `prefix` up to date, and confirms that as `consumer`.
   *
   * Certificates count the consumer. Call it about once a second, from one process. After a restore, or with another
   * prefix, it clears the store and fills it again. It needs a `fetch` with `response.body`.
   */
  async feed(consumer: string, store: Store, options: FeedOptions = {}): Promise<void> {
    only(options, ["prefix"]);
    await new Feed(this.net(), consumer, store, options).run();
  }

  async consumers(options: CallOptions = {}): Promise<Consumer[]> {
    return (await this.get("/v1/consumers", "consumers", options)).consumers;
  }

  async consumer(name: string, options: CallOptions = {}): Promise<Consumer> {
    return this.get("/v1/consumers/" + segment("name", name), "name", options);
  }

  /** Deletes and certificates no longer include the consumer. Destroy its store first. */
  async removeConsumer(name: string, options: CallOptions = {}): Promise<void> {
    only(options, []);
    await writes.remove(this.net(), "/v1/consumers", "consumers", name, options.signal);
  }

  // Deleting in one channel

  /** Deletes 1 to 10,000 messages. */
  async delete(channel: string, seqs: number | Iterable<number>, options: DeleteOptions = {}): Promise<Deleted> {
    only(options, DELETE);
    const isList = typeof seqs === "object" && seqs !== null && Symbol.iterator in seqs;
    return writes.deleteIn(this.net(), channel, { seqs: isList ? [...seqs] : [seqs] }, options);
  }

  /** Deletes the message that `messageById` finds, or throws NotFound. */
  async deleteById(channel: string, clientMsgNo: string, options: DeleteOptions & IdOptions = {}): Promise<Deleted> {
    only(options, [...DELETE, ...ID]);
    return writes.deleteIn(this.net(), channel, idMembers(clientMsgNo, options), options);
  }

  /** Deletes the messages from `startSeq` to `endSeq`, both included. */
  async deleteRange(channel: string, startSeq: number, endSeq: number, options: RangeOptions = {}): Promise<Deleted> {
    only(options, [...DELETE, "clamp"]);
    const selection = { start_seq: startSeq, end_seq: endSeq, clamp: options.clamp };
    return writes.deleteIn(this.net(), channel, selection, options);
  }

  /** Deletes 1 to 10,000 ranges, such as those of a dry run. */
  async deleteRanges(channel: string, ranges: Iterable<SeqRange>, options: RangeOptions = {}): Promise<Deleted> {
    only(options, [...DELETE, "clamp"]);
    return writes.deleteIn(this.net(), channel, { ranges: [...ranges], clamp: options.clamp }, options);
  }

  /** Deletes the messages from before a time. */
  async deleteBefore(channel: string, before: Time, options: DeleteOptions = {}): Promise<Deleted> {
    only(options, DELETE);
    return writes.deleteIn(this.net(), channel, timeMembers({ before }), options);
  }

  /** Deletes the messages from a time on. It can take along what arrives meanwhile, but not in a retry. */
  async deleteSince(channel: string, since: Time, options: SinceOptions = {}): Promise<Deleted> {
    only(options, [...DELETE, "before"]);
    return writes.deleteIn(this.net(), channel, timeMembers({ ...options, since }), options);
  }

  /** Deletes the messages that the channel has now. It can take along what arrives meanwhile, but not in a retry. */
  async clear(channel: string, options: ClearOptions = {}): Promise<Deleted> {
    only(options, [...DELETE, "keep"]);
    const keep = "keep" in options ? whole("keep", options.keep!) : 0;
    return writes.deleteIn(this.net(), channel, { keep }, options);
  }

  /** Returns the state of a delete or an edit. */
  async deleteStatus(
    deleteId: string,
    options: StateOptions<"applied" | "purged" | "confirmed"> = {},
  ): Promise<DeleteStatus> {
    only(options, ["waitFor", "wait"]);
    return writes.state(this.net(), "/v1/deletes/" + segment("deleteId", deleteId), "delete_id", options);
  }

  /** Returns the certificate of a delete, as JSON. */
  async certificate(deleteId: string, options: CertificateOptions = {}): Promise<string> {
    only(options, ["wait"]);
    const path = "/v1/deletes/" + segment("deleteId", deleteId);
    return writes.certificate(this.net(), path, options);
  }

  /** Yields the delete log of a channel, of a prefix, or of the cluster. */
  deletes(channel?: string, options: DeletesOptions = {}): Stream<DeleteRecord> {
    only(options, ["prefix", "since", "until", "operator", "reason", "includeAutomatic", "limit"]);
    const { prefix, operator, reason, includeAutomatic } = options;
    demand(channel === undefined || prefix === undefined, "give 'channel' or 'prefix', not both");
    const path = channel === undefined ? "/v1/deletes" : pathOf(channel) + "/deletes";
    const filters = {
      ...filterMembers(prefix),
      ...periodMembers(options),
      operator,
      reason,
      include_automatic: includeAutomatic,
    };
    return this.list(path, "deletes", withName, filters, options);
  }

  // Many channels. These methods take Users and a Selector:
  // count("ann"), count(new Set(["ann", "bob"]), { prefix: "2/" }), count(ANY_USER, { prefix: "2/", before: date }).

  /** Counts the selected messages. They are what `startDelete` would delete. */
  async count(users: Users, selector: Selector & OwnChannels = {}): Promise<Counts> {
    only(selector, [...SELECTOR, ...OWN]);
    return this.net().read({
      method: "POST",
      path: "/v1/messages:count",
      body: selectorMembers(users, selector),
      expect: "message_count",
      silence: SCAN_TIME,
      signal: selector.signal,
    });
  }

  /** Yields the selected messages, each once. Those of one channel are in order. */
  export(users: Users, selector: Selector & OwnChannels = {}): Stream<ExportedMessage> {
    only(selector, [...SELECTOR, ...OWN]);
    return streamOf(new Export(this.net(), selectorMembers(users, selector)), selector.signal);
  }

  /**
   * Removes the selected messages from every file of every node, and returns the certificate. It returns when the
   * nodes, the schedule of backups and all consumers have confirmed. The channels of `ownPrefix` lose their names too.
   *
   * It takes no times, so that it never returns after it has spared some messages of a user. For a period, use
   * `startDelete` with `erase`.
   *
   * Throws OutcomeUnknown when the wait ends, and says there what is open; the erasure continues. Throws Held if a
   * legal hold keeps some messages, and Incomplete after a cancel. For Conflict, see there.
   */
  async erase(users: Users, options: EraseOptions = {}): Promise<Erasure> {
    only(options, [...PLACE, ...OWN, ...JOB, "salt", "resume", "wait"]);
    return writes.erase(this.net(), users, options);
  }

  /** Starts a job that deletes the selected messages, and does not wait for it. */
  async startDelete(users: Users, options: StartDeleteOptions = {}): Promise<StartedJob> {
    only(options, [...SELECTOR, ...JOB, "erase"]);
    return writes.startJob(this.net(), users, options, options.erase);
  }

  /** Returns the state of a job. */
  async job(jobId: string, options: StateOptions<"purged" | "confirmed"> = {}): Promise<Job> {
    only(options, ["waitFor", "wait"]);
    return writes.state(this.net(), writes.jobPath(jobId), "state", options);
  }

  /** Yields the jobs that the token may see. */
  jobs(options: JobsOptions = {}): Stream<Job> {
    only(options, ["state", "limit"]);
    return this.list("/v1/jobs", "jobs", (job) => job, { state: options.state }, options);
  }

  /** Returns the certificate of a job, as JSON. Throws Held or Incomplete as `erase` does. */
  async jobCertificate(jobId: string, options: CertificateOptions = {}): Promise<string> {
    only(options, ["wait"]);
    return writes.certificate(this.net(), "/v1/erasures/" + segment("jobId", jobId), options, jobId);
  }

  /** Stops a job. What it has deleted stays deleted. */
  async cancelJob(jobId: string, options: CallOptions = {}): Promise<Job> {
    only(options, []);
    const read: Call = { method: "GET", path: writes.jobPath(jobId), expect: "state", signal: options.signal };
    const isCancellable = !!(await writes.readBefore(this.net(), read))?.cancellable;
    const call = { ...read, method: "POST", path: read.path + ":cancel", body: {} };
    return this.net().write(call, { isDoubtful: ({ status }) => isCancellable && status === 409 });
  }

  /** Yields the users whose messages are refused. */
  blocks(options: ListOptions = {}): Stream<string> {
    only(options, ["limit"]);
    return this.list("/v1/blocks", "blocks", (block) => block.from_uid, {}, options);
  }

  async unblock(fromUid: string, options: CallOptions = {}): Promise<void> {
    only(options, []);
    const path = `/v1/blocks/${segment("fromUid", fromUid)}`;
    await this.net().write({ method: "DELETE", path, expect: "blocked", signal: options.signal });
  }

  // Retention

  /** Returns the channel's own limits, and those `in_force` with the source of each. */
  async retention(channel: string, options: CallOptions = {}): Promise<ChannelRetention> {
    return this.get(pathOf(channel) + "/retention", "max_age", options);
  }

  /** Replaces all limits of a channel. The oldest messages above a limit are deleted within seconds. */
  async setRetention(channel: string, options: RetentionOptions): Promise<ChannelRetention> {
    only(options, [...RETENTION, "overrideRules"]);
    const path = pathOf(channel) + "/retention";
    const body = { ...retentionMembers(options), override_rules: options.overrideRules };
    const call: Call = { method: "PUT", path, body, expect: "max_age", signal: options.signal };
    return options.dryRun ? this.net().read(call) : this.net().write(call);
  }

  /** Removes the channel's own limits, so that the rules apply. */
  async removeRetention(channel: string, options: DryRunOptions = {}): Promise<ChannelRetention> {
    only(options, ["dryRun"]);
    const path = pathOf(channel) + "/retention";
    const query = { dry_run: options.dryRun || undefined };
    const call: Call = { method: "DELETE", path, query, expect: "max_age", signal: options.signal };
    return options.dryRun ? this.net().read(call) : this.net().write(call);
  }

  async rules(options: CallOptions = {}): Promise<Rule[]> {
    return (await this.get("/v1/retention", "rules", options)).rules;
  }

  /** Creates or replaces a retention rule for each channel of a prefix, or for `all` channels. */
  async setRule(name: string, options: RuleOptions): Promise<Rule> {
    only(options, [...RETENTION, "prefix", "all", "maxIdle"]);
    const path = "/v1/retention/" + segment("name", name);
    const body = {
      ...filterMembers(options.prefix),
      ...retentionMembers(options),
      all: options.all || undefined,
      max_idle: durationOf(options.maxIdle),
    };
    const call: Call = { method: "PUT", path, body, expect: "name", signal: options.signal };
    return options.dryRun ? this.net().read({ ...call, silence: SCAN_TIME }) : this.net().write(call);
  }

  async removeRule(name: string, options: CallOptions = {}): Promise<void> {
    only(options, []);
    await writes.remove(this.net(), "/v1/retention", "rules", name, options.signal);
  }

  // All other operations

  /**
   * Sends any request of the HTTP API, with the same retries and errors. Returns decoded JSON, or text.
   * path: such as "/v1/cluster", percent-encoded.
   */
  async request<T = unknown>(method: string, path: string, options: RequestOptions = {}): Promise<T> {
    only(options, ["body", "query", "headers", "repeatable", "wait"]);
    demand(path.startsWith("/") && !path.includes("#"), "'path' must begin with '/', and have no '#'");
    const { body, query, headers, signal } = options;
    const silence = milliseconds("wait", options.wait ?? 0);
    const call: Call = { method: method.toUpperCase(), path, body, query, headers, silence, signal };
    if (call.method === "GET" || call.method === "HEAD") return this.net().read(call);
    const isRepeatable = options.repeatable ?? call.method === "PUT";
    const isDoubtful: Write["isDoubtful"] = ({ status }) => MAY_RESEND && [404, 409, 410, 412].includes(status);
    return this.net().write(call, { isUnrepeatable: !isRepeatable, isDoubtful });
  }

  private get(path: string, expect: string, options: CallOptions): Promise<Json> {
    only(options, []);
    return this.net().read({ method: "GET", path, expect, signal: options.signal });
  }

  private list<T>(
    path: string,
    member: string,
    convert: (item: Json) => T,
    filters: Members,
    { limit, signal }: ListOptions,
  ): Stream<T> {
    return streamOf(new Pages(this.net(), { path, member, convert, limit, filters }), signal);
  }
}
