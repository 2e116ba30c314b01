// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"iter"
	"log"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"time"

	"lethe"
)

// settle returns the first items. Heartbeats do not count, unless one item is wanted. Each item of the outcomes comes
// from an iteration of its own, and nil is the end.
func settle[T any](c *call, items iter.Seq2[T, error]) (found []any, _ error) {
	for range c.outcomes {
		var outcome any
		for item, err := range items {
			if outcome = item; err != nil {
				outcome = problemOf(err).Code
			}
			break
		}
		found = append(found, outcome)
	}
	if c.outcomes > 0 {
		return found, nil
	}

	for item, err := range items {
		if err != nil {
			return nil, err
		}
		if event, ok := any(item).(lethe.Event); c.take == 1 || !ok || event.Kind != lethe.EventHeartbeat {
			found = append(found, item)
		}
		if len(found) == c.take {
			break
		}
	}
	return found, nil
}

func (c *call) stream[T any](ctx context.Context, s *lethe.Stream[T]) (any, error) {
	found, err := settle(c, s.All(ctx))
	c.position, c.unmatched = s.Position(), s.UnmatchedFromUIDs()
	return found, err
}

func deleted(result lethe.Deleted, err error) (any, error) {
	return with(result, object{"delete_id": orNull(result.DeleteID)}), err
}

func text(data []byte, err error) (any, error) { return string(data), err }

// names are those of the client's methods, as Python would spell them.
func names() []string {
	all := []string{"delete_range"} // DeleteRanges does both
	for method := range reflect.TypeFor[*lethe.Client]().Methods() {
		all = append(all, strings.ToLower(regexp.MustCompile(`(.)([A-Z])`).ReplaceAllString(method.Name, "${1}_$2")))
	}
	return all
}

func (d *driver) dispatch(ctx context.Context, c *call) (any, error) {
	client, o, first := d.client, c.options, c.at(0)
	switch c.method {
	case "connect":
		return nil, d.connect(c)
	case "names":
		return names(), nil
	case "shift_clock": // the client takes no decision by the time of day
		return nil, nil
	case "is_served_within":
		short, cancel := context.WithTimeout(ctx, time.Duration(c.at(1).number())*time.Millisecond)
		defer cancel()
		_, err := client.Channel(short, first.text())
		if errors.Is(err, lethe.ErrUnavailable) {
			return false, nil
		}
		return true, err
	case "outcomes":
		c.method, c.arguments, c.outcomes = first.text(), c.arguments[1:], o.take("count").count()
		return d.dispatch(ctx, c)
	case "request":
		return d.request(ctx, c)

	case "send":
		m := o.message()
		return client.Send(ctx, first.text(), m.FromUID, c.at(1).payload(), &lethe.SendOptions{
			ClientMsgNo: m.ClientMsgNo, TTL: m.TTL, Timestamp: m.Timestamp, ExpectedLastSeq: m.ExpectedLastSeq,
			IfMatch: o.take("if_match").as[*string](), UnlessEmpty: o.take("unless_empty").flag(),
		})
	case "batch":
		var messages []lethe.NewMessage
		for _, one := range c.at(1).as[[]named]() {
			messages = append(messages, one.message())
		}
		return client.Batch(ctx, first.text(), messages, &lethe.BatchOptions{
			ClientMsgNo: o.take("client_msg_no").text(),
			IfMatch:     o.take("if_match").as[*string](), UnlessEmpty: o.take("unless_empty").flag(),
		})
	case "send_many":
		return d.sendMany(ctx, c)
	case "send_again":
		return d.sendAgain(ctx, first.text(), c.at(1).text())
	case "edit", "edit_by_id":
		version, given := o.take("expected_version").number(), o.deleteOptions()
		options := &lethe.EditOptions{Erase: given.Erase, Reason: given.Reason, Operator: given.Operator}
		if c.method == "edit_by_id" {
			return client.EditByID(ctx, first.text(), c.id(), version, c.at(2).payload(), options)
		}
		return client.Edit(ctx, first.text(), c.at(1).number(), version, c.at(2).payload(), options)

	case "message":
		return client.Message(ctx, first.text(), c.at(1).number())
	case "message_by_id":
		return client.MessageByID(ctx, first.text(), c.id())
	case "history":
		if seqs := o.take("seqs"); seqs != nil {
			if seqs.isNull() || len(o) > 0 {
				panic(notInGo("Messages takes only a list of seqs"))
			}
			return c.stream(ctx, client.Messages(first.text(), seqs.as[[]int64]()))
		}
		return c.stream(ctx, client.History(first.text(), &lethe.HistoryOptions{
			AfterSeq: o.take("after_seq").as[*int64](), BeforeSeq: o.take("before_seq").number(),
			Since: o.take("since").time(), Until: o.take("until").time(),
			NewestFirst: o.take("newest_first").flag(), Limit: o.take("limit").count(),
		}))
	case "channel":
		state, err := client.Channel(ctx, first.text())
		return with(state, object{"etag": state.ETag}), err
	case "channels":
		includeEmpty := o.take("include_empty")
		return c.stream(ctx, client.Channels(first.prefix(), &lethe.ChannelsOptions{
			Recent: o.take("recent").flag(), SkipEmpty: includeEmpty != nil && !includeEmpty.flag(),
			IncludeFirstMessage: o.take("include_first_message").flag(), Limit: o.take("limit").count(),
		}))
	case "tail":
		return c.stream(ctx, client.Tail(first.text(), &lethe.TailOptions{
			Position: o.take("position").text(), AfterSeq: o.take("after_seq").as[*int64](),
			Heartbeat: o.take("heartbeat").duration(),
		}))

	case "stream_answer":
		options := &lethe.AnswerOptions{TTL: o.take("ttl").duration(), Timestamp: o.take("timestamp").time()}
		return client.StreamAnswer(ctx, c.answer(), piecesAt(c.at(2).as[named]()["$pieces"].text()), options)
	case "follow_answer":
		options := &lethe.FollowOptions{Wait: o.take("wait").duration(), Heartbeat: o.take("heartbeat").duration()}
		return c.stream(ctx, client.FollowAnswer(c.answer(), options))
	case "stop_answer":
		return client.StopAnswer(ctx, c.answer())

	case "sync":
		return d.sync(ctx, c)
	case "watch":
		return settle(c, d.watch(ctx, c))
	case "mark_read":
		d.cache.markRead(c.at(1).text(), c.at(2).number())
		return nil, nil
	case "feed":
		return nil, client.Feed(ctx, first.text(), o.take("prefix").prefix(), &d.store)
	case "consumers":
		return client.Consumers(ctx)
	case "consumer":
		consumer, err := client.Consumer(ctx, first.text())
		channelType, _, _ := strings.Cut(consumer.Prefix, "/")
		return with(consumer, object{"channel_type": jsontext.Value(channelType)}), err
	case "remove_consumer":
		return nil, client.RemoveConsumer(ctx, first.text())

	case "retention":
		return client.Retention(ctx, first.text())
	case "set_retention":
		return client.SetRetention(ctx, first.text(), o.limits(), &lethe.RetentionOptions{
			OverrideRules: o.take("override_rules").as[*bool](), DryRun: o.take("dry_run").flag(),
		})
	case "remove_retention":
		return client.RemoveRetention(ctx, first.text(), &lethe.DryRunOptions{DryRun: o.take("dry_run").flag()})
	case "rules":
		return client.Rules(ctx)
	case "set_rule":
		options := &lethe.DryRunOptions{DryRun: o.take("dry_run").flag()}
		return client.SetRule(ctx, first.text(), o.take("prefix").text(), o.limits(), options)
	case "remove_rule":
		return nil, client.RemoveRule(ctx, first.text())
	}
	return d.dispatchDelete(ctx, c)
}

func (d *driver) dispatchDelete(ctx context.Context, c *call) (any, error) {
	client, o, first := d.client, c.options, c.at(0)
	switch c.method {
	case "delete":
		seqs := c.at(1)
		if seqs[0] != '[' {
			seqs = fmt.Appendf(nil, "[%s]", seqs)
		}
		return deleted(client.Delete(ctx, first.text(), seqs.as[[]int64](), o.deleteOptions()))
	case "delete_by_id":
		return deleted(client.DeleteByID(ctx, first.text(), c.id(), o.deleteOptions()))
	case "delete_range":
		ranges := []lethe.SeqRange{{Start: c.at(1).number(), End: c.at(2).number()}}
		return deleted(client.DeleteRanges(ctx, first.text(), ranges, o.deleteOptions()))
	case "delete_ranges":
		return deleted(client.DeleteRanges(ctx, first.text(), c.at(1).as[[]lethe.SeqRange](), o.deleteOptions()))
	case "delete_before":
		return deleted(client.DeleteBefore(ctx, first.text(), c.at(1).time(), o.deleteOptions()))
	case "delete_since":
		if before := o.take("before"); before != nil {
			return deleted(client.DeleteBetween(ctx, first.text(), c.at(1).time(), before.time(), o.deleteOptions()))
		}
		return deleted(client.DeleteSince(ctx, first.text(), c.at(1).time(), o.deleteOptions()))
	case "clear":
		if keep := o.take("keep"); keep != nil {
			return deleted(client.KeepNewest(ctx, first.text(), keep.number(), o.deleteOptions()))
		}
		return deleted(client.Clear(ctx, first.text(), o.deleteOptions()))
	case "delete_status":
		return client.DeleteStatus(ctx, first.text(), o.waitOptions())
	case "certificate":
		return text(client.Certificate(ctx, first.text(), o.take("wait").duration()))
	case "deletes":
		if first.isNull() {
			return c.stream(ctx, client.DeletesOfPrefix(o.take("prefix").prefix(), nil))
		}
		return c.stream(ctx, client.Deletes(first.text(), nil))

	case "search":
		return c.stream(ctx, client.Search(lethe.Search{
			Words: first.as[[]string](), Channels: o.take("channels").as[[]string](), Prefix: o.take("prefix").text(),
			FromUID: o.take("from_uid").text(), PayloadMember: o.take("payload_member").text(),
			Since: o.take("since").time(), Before: o.take("before").time(), Limit: o.take("limit").count(),
		}))
	case "count":
		return client.Count(ctx, o.selector(first))
	case "export":
		return c.stream(ctx, client.Export(o.selector(first)))
	case "erase":
		erasure, err := client.Erase(ctx, o.selector(first), &lethe.EraseOptions{
			Reason: o.take("reason").text(), Operator: o.take("operator").text(),
			Block: o.take("block").flag(), ForgetChannels: o.take("forget_channels").flag(),
			Salt: o.take("salt").text(), Resume: o.take("resume").flag(), Wait: o.take("wait").duration(),
		})
		if erasure.Certificate == nil {
			return nil, err
		}
		return with(erasure, object{"certificate": string(erasure.Certificate)}), err
	case "start_delete":
		return client.StartDelete(ctx, o.selector(first), &lethe.JobOptions{
			Erase: o.take("erase").flag(), Reason: o.take("reason").text(), Operator: o.take("operator").text(),
			Block: o.take("block").flag(), ForgetChannels: o.take("forget_channels").flag(),
		})
	case "job":
		return client.Job(ctx, first.text(), o.waitOptions())
	case "jobs":
		return c.stream(ctx, client.Jobs(nil))
	case "job_certificate":
		return text(client.JobCertificate(ctx, first.text(), o.take("wait").duration()))
	case "cancel_job":
		return client.CancelJob(ctx, first.text())
	case "blocks":
		return c.stream(ctx, client.Blocks())
	case "unblock":
		return nil, client.Unblock(ctx, first.text())
	}
	log.Panic("no such method: ", c.method)
	return nil, nil
}

func (d *driver) connect(c *call) (err error) {
	servers := c.at(0)
	if servers[0] == '[' {
		servers = fmt.Appendf(nil, "%q", strings.Join(servers.as[[]string](), ","))
	}
	if d.client != nil {
		must(d.client.Close())
	}
	d.isDirect = c.at(1).flag()
	d.client, err = lethe.New(servers.text(), &lethe.Options{
		Token:   c.options.take("token").text(),
		Timeout: c.options.take("timeout").duration(), RetryFor: c.options.take("retry_for").duration(),
	})
	return err
}

func (d *driver) request(ctx context.Context, c *call) (any, error) {
	r := lethe.Request{
		Method: c.at(0).text(), Path: c.at(1).text(), Query: url.Values{},
		Body: c.options.take("body").as[any](), Repeatable: c.options.take("repeatable").as[*bool](),
	}
	for name, given := range c.options.take("query").as[object]() {
		r.Query.Set(name, fmt.Sprint(given))
	}
	body, err := d.client.Do(ctx, r)
	if jsontext.Value(body).IsValid() {
		return jsontext.Value(body), err
	}
	return string(body), err
}

func (d *driver) sendMany(ctx context.Context, c *call) (found []object, _ error) {
	var messages []lethe.AddressedMessage
	for _, one := range c.at(0).as[[]named]() {
		channel := one.take("channel").text()
		messages = append(messages, lethe.AddressedMessage{Channel: channel, NewMessage: one.message()})
	}
	results, err := d.client.SendMany(ctx, messages, &lethe.SendManyOptions{
		ClientMsgNo: c.options.take("client_msg_no").text(),
	})
	for _, one := range results {
		if one.Err != nil {
			found = append(found, with(problemOf(one.Err), object{}))
		} else {
			found = append(found, with(one.Sent, object{"status": 201}))
		}
	}
	return found, err
}
