// SPDX-License-Identifier: Apache-2.0

package lethe

// What only Go has: contexts, goroutines, zero values. The rules of all clients are tested in tests/system/clients.

import (
	"cmp"
	"context"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestMain(m *testing.M) {
	if flag.Parse(); os.Getenv("LETHE_SERVER") == "" {
		fmt.Println("SKIP what needs a node: set LETHE_SERVER to the URL of a node")
		flag.Set("test.skip", "^Example")
	}
	m.Run()
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func replying(body string) *http.Response {
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}
}

func silent(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func clientOf(t *testing.T, servers string, options *Options) *Client {
	t.Helper()
	c, err := New(servers, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func clientWith(t *testing.T, transport transportFunc) *Client {
	return clientOf(t, "node.test", &Options{Transport: transport})
}

// atNode returns a client of a real node, and a new channel.
func atNode(t *testing.T) (*Client, string) {
	if os.Getenv("LETHE_SERVER") == "" {
		t.Skip("set LETHE_SERVER to the URL of a node")
	}
	return clientOf(t, os.Getenv("LETHE_SERVER"), nil), "2/go-" + newKey()
}

func errorOf[T any](_ T, err error) error { return err }

func wantError(t *testing.T, err error, kinds ...error) {
	t.Helper()
	for _, kind := range kinds {
		if !errors.Is(err, kind) {
			t.Errorf("got %v, want %v", err, kind)
		}
	}
}

func TestRefusalsNeedNoRequest(t *testing.T) {
	c := clientWith(t, func(r *http.Request) (*http.Response, error) {
		t.Fatal("a request: ", r.URL)
		return nil, nil
	})
	ctx, now, never := t.Context(), time.Now(), time.Time{}
	for _, s := range []Selector{
		{}, Selector{}.Before(now), Selector{}.InPrefix("2/"), FromAnyone(), FromAnyone().WithOwnPrefix("2/ann/"),
		FromUser("").InPrefix("2/"), FromUsers(nil).InPrefix("2/"), FromUsers([]string{"ann", ""}),
		FromUser("ann").InPrefix(""), FromUser("ann").InPrefix(AllChannels), FromUser("ann").InChannel("2/"),
		FromUser("ann").Since(never), FromUser("ann").Since(time.UnixMilli(0)), FromUser("ann").Before(never),
		FromUser("ann").WithOwnPrefix("2/"), FromUser("ann").InChannel("2/a").InPrefix("2/"), Everything().Before(now),
	} {
		wantError(t, errorOf(c.Count(ctx, s)), ErrInvalid)
		wantError(t, errorOf(c.Export(s).Collect(ctx)), ErrInvalid)
		wantError(t, errorOf(c.StartDelete(ctx, s, nil)), ErrInvalid)
		wantError(t, errorOf(c.Erase(ctx, s, nil)), ErrInvalid)
	}
	for _, err := range []error{
		errorOf(c.Delete(ctx, "2/a", nil, nil)), errorOf(c.DeleteRanges(ctx, "2/a", nil, nil)),
		errorOf(c.DeleteSince(ctx, "2/a", never, nil)), errorOf(c.DeleteBetween(ctx, "2/a", now, never, nil)),
		errorOf(c.KeepNewest(ctx, "2/a", 0, nil)), errorOf(c.Clear(ctx, "2/a", &DeleteOptions{IfMatch: new("")})),
		errorOf(c.SetRule(ctx, "rule", "", Limits{MaxMessages: 1}, nil)), c.Feed(ctx, "index", "", nil),
		errorOf(c.SetRetention(ctx, "2/a", Limits{MaxAge: 30}, nil)),
		errorOf(c.Channels("", nil).Collect(ctx)), errorOf(c.DeletesOfPrefix("", nil).Collect(ctx)),
		errorOf(c.Send(ctx, "2/a", "ann", Payload{}, nil)), errorOf(c.Send(ctx, "2/a", "ann", Text("\xff"), nil)),
		errorOf(c.Send(ctx, "2/a", "\xff", Text("a"), nil)), errorOf(c.Send(ctx, "2/\xff", "ann", Text("a"), nil)),
		errorOf(c.Do(ctx, Request{Path: "/", Header: http.Header{"A": {"b\r\nC: d"}}})),
		errorOf(New("", nil)), errorOf(New("http://user:secret@node.test", nil)),
	} {
		wantError(t, err, ErrInvalid)
	}
}

// A node may close the connection while such a request is written. So the client must need no node to refuse it.
func TestARequestThatIsTooLarge(t *testing.T) {
	c, ctx := clientWith(t, func(*http.Request) (*http.Response, error) { panic("a request") }), t.Context()
	wantCode := func(err error, code string) {
		t.Helper()
		if !errors.Is(err, ErrInvalid) || problemOf(err).Code != code {
			t.Errorf("got %v, want %s", err, code)
		}
	}
	wantCode(errorOf(c.Send(ctx, "2/a", "ann", Text(strings.Repeat("x", maxBodyBytes)), nil)), "too_large")
	long := strings.Repeat("x", maxHeadBytes)
	wantCode(errorOf(c.Clear(ctx, "2/a", &DeleteOptions{IfMatch: &long})), "headers_too_large")
	wantCode(c.Unblock(ctx, long), "headers_too_large")

	c, channel := atNode(t)
	wantCode(errorOf(c.Send(ctx, channel, "ann", Text(strings.Repeat("x", 1<<20+1)), nil)), "too_large")
}

// It has more pages than the client keeps, so a message that is deleted meanwhile does not come.
func TestALongHistoryOfTheNewestMessages(t *testing.T) {
	c, channel := atNode(t)
	ctx := t.Context()
	for range 4 {
		messages := slices.Repeat([]NewMessage{{FromUID: "ann", Payload: Text("a")}}, 800)
		if _, err := c.Batch(ctx, channel, messages, nil); err != nil {
			t.Fatal(err)
		}
	}
	want := int64(90)
	for m, err := range c.History(channel, &HistoryOptions{Limit: 3100, BeforeSeq: 3190}).All(ctx) {
		if want == 90 && err == nil {
			_, err = c.Delete(ctx, channel, []int64{3189}, nil)
		}
		if err != nil || m.Seq != want {
			t.Fatalf("got %d, %v; want %d", m.Seq, err, want)
		}
		want++
	}
	if _, err := c.Clear(ctx, channel, nil); want != 3189 || err != nil {
		t.Errorf("it has ended before %d, %v", want, err)
	}
}

// A group of goroutines cancels its context with the first error among them.
func TestTheCauseOfAContextIsNoKind(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(&Error{kind: ErrNotFound})
	_, err := clientWith(t, silent).Message(ctx, "2/a", 1)
	if wantError(t, err, ErrUnavailable, context.Canceled); errors.Is(err, ErrNotFound) {
		t.Error("the message looks deleted")
	}
}

func TestAWriteWhoseContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientWith(t, silent)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Send(ctx, "2/a", "ann", Text("a"), nil)
		wantError(t, err, ErrOutcomeUnknown, context.DeadlineExceeded)
		if problemOf(err).RetryKey == "" || errors.Is(err, ErrUnavailable) {
			t.Errorf("%#v", err)
		}
		wantError(t, errorOf(c.Send(ctx, "2/a", "ann", Text("a"), nil)), ErrUnavailable, context.DeadlineExceeded)
	})
}

func TestAnErasureWhoseContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientWith(t, func(r *http.Request) (*http.Response, error) {
			if !r.URL.Query().Has("wait") {
				return replying(`{"id":"job-1","state":"open"}`), nil
			}
			return silent(r)
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := c.Erase(ctx, FromUser("ann"), nil)
		wantError(t, err, ErrOutcomeUnknown, context.DeadlineExceeded)
		if problem := problemOf(err); problem.JobID != "job-1" || problem.Salt == "" {
			t.Errorf("%#v", err)
		}
	})
}

func TestAWriteWithoutAConnectionWasNotApplied(t *testing.T) {
	refusing := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		return nil, os.ErrPermission
	}}
	c := clientOf(t, "node.test", &Options{Transport: refusing, RetryFor: -1})
	wantError(t, errorOf(c.Send(t.Context(), "2/a", "ann", Text("a"), nil)), ErrUnavailable, os.ErrPermission)
}

func TestTLS(t *testing.T) {
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Authorization"))
	}))
	defer node.Close()
	trusting := node.Client().Transport.(*http.Transport).TLSClientConfig
	c := clientOf(t, node.URL, &Options{TLS: trusting, Token: "secret"})
	if body, err := c.Do(t.Context(), Request{Path: "/"}); string(body) != "Bearer secret" {
		t.Errorf("got %q, %v", body, err)
	}
	c = clientOf(t, node.URL, &Options{RetryFor: -1})
	wantError(t, errorOf(c.Send(t.Context(), "2/a", "ann", Text("a"), nil)), ErrUnavailable)
}

func TestTheTimeoutIsOneOfSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientWith(t, func(r *http.Request) (*http.Response, error) {
			body, writer := io.Pipe()
			context.AfterFunc(r.Context(), func() { writer.CloseWithError(r.Context().Err()) })
			go func() {
				for range 5 {
					time.Sleep(10 * time.Second)
					writer.Write([]byte("x"))
				}
				writer.Close()
			}()
			return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
		})
		if body, err := c.Do(t.Context(), Request{Path: "/"}); string(body) != "xxxxx" {
			t.Errorf("got %q, %v", body, err)
		}
		wantError(t, errorOf(clientWith(t, silent).Channel(t.Context(), "2/a")), ErrUnavailable, errSilent)
	})
}

// The bubble of synctest also fails if a goroutine stays behind.
func TestCloseEndsTheStreamsThatWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientOf(t, "a.test,b.test", &Options{Transport: transportFunc(silent)})
		ctx, begun := t.Context(), time.Now()
		var streams sync.WaitGroup
		streams.Go(func() { wantError(t, errorOf(c.Tail("2/a", nil).Collect(ctx)), ErrClosed) })
		streams.Go(func() { wantError(t, errorOf(c.Watch([]Place{{Channel: "2/a"}}, nil).Collect(ctx)), ErrClosed) })
		time.Sleep(time.Second)
		c.Close()
		streams.Wait()
		wantError(t, errorOf(c.Send(ctx, "2/a", "ann", Text("a"), nil)), ErrClosed, ErrUnavailable)
		if took := time.Since(begun); took != time.Second {
			t.Error("it took ", took)
		}
	})
}

func TestAStreamContinuesAfterItsContextHasEnded(t *testing.T) {
	const message = `{"payload":"%s","payload_encoding":"utf8"}`
	c := clientWith(t, func(*http.Request) (*http.Response, error) {
		return replying(fmt.Sprintf(`{"more":false,"messages":[`+message+","+message+"]}", "a", "b")), nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream := c.History("2/a", nil)
	var last error
	for _, last = range stream.All(ctx) {
		cancel()
	}
	wantError(t, last, context.Canceled)
	if rest, err := stream.Collect(t.Context()); err != nil || len(rest) != 1 || rest[0].Payload != Text("b") {
		t.Errorf("got %v, %v", rest, err)
	}
}

func TestASyncOfManyChannels(t *testing.T) {
	var requests atomic.Int32
	c := clientWith(t, func(r *http.Request) (*http.Response, error) {
		var asked struct {
			Channels []wirePlace `json:"channels"`
		}
		if err := json.UnmarshalRead(r.Body, &asked); err != nil || len(asked.Channels) > maxSyncChannels {
			t.Fatal(len(asked.Channels), err)
		}
		hasMore := requests.Add(1) == 1 // the first reply has only a part
		var entries []string
		for _, one := range asked.Channels {
			entry := fmt.Sprintf(`{"channel_type":2,"channel_id":%q,`, one.ChannelID)
			if one.Position == "lost" {
				entries = append(entries, entry+`"status":410,"code":"unknown_history"}`)
			} else if one.Position == "" && (!hasMore || len(entries) < 10) {
				entries = append(entries, entry+`"status":200,"position":"new"}`)
			}
		}
		return replying(fmt.Sprintf(`{"more":%t,"channels":[%s]}`, hasMore, strings.Join(entries, ","))), nil
	})

	places := []Place{{Channel: "2/restored", Position: "lost"}}
	for n := range 2 * maxSyncChannels {
		places = append(places, Place{Channel: fmt.Sprint("2/", n)})
	}
	changes, err := c.Sync(places, nil).Collect(t.Context())
	positions := map[string]string{}
	for _, change := range changes {
		positions[change.Channel] += change.Position
	}
	if err != nil || len(changes) != len(places)+1 || !changes[0].Reset {
		t.Fatalf("got %d changes, %v", len(changes), err)
	}
	for _, place := range places {
		if positions[place.Channel] != "new" {
			t.Fatalf("%s has %q", place.Channel, positions[place.Channel])
		}
	}
}

func TestAMessageKeepsItsPayloadAsJSON(t *testing.T) {
	raw := `{"a":1.0,"a":"\u00e9\/<"}`
	if got := JSON(jsontext.Value(raw)).String(); got != raw {
		t.Error("got ", got)
	}
	for _, payload := range []Payload{Text(""), Text("\x00\"\u2028"), Bytes([]byte{0, 255}), JSON(nil), JSON("a")} {
		var back Message
		data, err := json.Marshal(Message{Payload: payload})
		if err = errors.Join(err, json.Unmarshal(data, &back)); err != nil || back.Payload != payload {
			t.Errorf("got %q from %s, %v", back.Payload, data, err)
		}
	}
}

func TestACharacterInSeveralPieces(t *testing.T) {
	const given = "\u00e9\U0001f600\xff!\xf0\x9f"
	var text answerText
	err := text.collect(t.Context(), func(yield func(string, error) bool) {
		for i := 0; i < len(given) && yield(given[i:i+1], nil); i++ {
		}
	})
	if err != nil || text.String() != "\u00e9\U0001f600\ufffd!\ufffd" {
		t.Errorf("got %q, %v", text.String(), err)
	}
}

// A slowParent tells the contexts that are derived from it late that it has ended, as one with many children does.
type slowParent struct{ context.Context }

func (slowParent) Value(any) any { return nil }

func (p slowParent) AfterFunc(f func()) func() bool {
	return context.AfterFunc(p.Context, func() { time.AfterFunc(200*time.Millisecond, f) })
}

// A source may end without an error when its context ends. Its half of an answer must not be stored.
func TestAnAnswerWhoseContextEnds(t *testing.T) {
	c, channel := atNode(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	answer := askQuestion(t, c, channel)
	_, err := c.StreamAnswer(slowParent{ctx}, answer, func(yield func(string, error) bool) {
		yield("half", nil)
		for event, err := range c.FollowAnswer(answer, nil).All(ctx) {
			if err != nil || event.Text == "half" {
				break
			}
		}
		cancel()
	}, nil)
	wantError(t, err, ErrUnavailable, context.Canceled)
	if left, err := c.History(channel, nil).Collect(t.Context()); len(left) != 1 {
		t.Errorf("got %v, %v", left, err)
	}
}

// A node refuses a wrong token before it reads the body, and closes the connection. That can destroy its reply.
func TestALargeBodyWaitsForTheNode(t *testing.T) {
	received := make(chan int64, 1)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/denied":
			connection, rest, _ := http.NewResponseController(w).Hijack()
			defer connection.Close()
			io.WriteString(connection, "HTTP/1.1 401 No\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
			size, _ := io.Copy(io.Discard, rest)
			received <- size
		case r.URL.Path == "/never", r.URL.Path == "/old-proxy" && r.Header.Get("Expect") != "":
			w.WriteHeader(http.StatusExpectationFailed)
		default:
			io.Copy(io.Discard, r.Body)
		}
	}))
	defer node.Close()
	c := clientOf(t, node.URL, &Options{RetryFor: -1})
	post := func(path string) error {
		return errorOf(c.Do(t.Context(), Request{Method: http.MethodPost, Path: path, Body: make([]byte, 1<<20)}))
	}

	wantError(t, post("/denied"), ErrDenied)
	if size := <-received; size > 0 {
		t.Errorf("the client has sent %d bytes", size)
	}
	if err := errors.Join(post("/"), post("/old-proxy")); err != nil {
		t.Error(err)
	}
	wantError(t, post("/never"), ErrInvalid)
}

// No single call lasts long enough to notice that the node hangs.
func TestShortDeadlinesLeaveANodeThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung string
		c := clientOf(t, "a.test,b.test", &Options{Transport: transportFunc(
			func(r *http.Request) (*http.Response, error) {
				if hung = cmp.Or(hung, r.Host); r.Host == hung {
					return silent(r)
				}
				return replying(`{"message_seq":1}`), nil
			},
		)})
		failures := 0
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			if _, err := c.Send(ctx, "2/a", "ann", Text("a"), nil); err != nil {
				failures++
			}
			cancel()
		}
		if failures != 3 {
			t.Errorf("%d calls have failed", failures)
		}
	})
}

func TestEndedCallsDoNotLeaveANodeThatWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientOf(t, "a.test,b.test", &Options{Transport: transportFunc(
			func(r *http.Request) (*http.Response, error) {
				if r.URL.Path == "/fast" {
					return replying("{}"), nil
				}
				return silent(r)
			},
		)})
		home := c.leaders.begin()
		call := func(r *request, deadline time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			c.fetch(ctx, r, nil, func(*struct{}) bool { return true })
			if c.leaders.begin() != home {
				t.Error("it has left the node after ", r.path)
			}
		}
		call(&request{path: "/tail", wait: maxWait}, 10*time.Second)
		for range 3 {
			var calls sync.WaitGroup
			for range 10 {
				calls.Go(func() { call(get("/slow", ""), watchAfter*2/3) })
			}
			calls.Wait()
			call(get("/fast", ""), time.Second)
		}
	})
}

// An open answer that stays would keep the next process from writing it, until its lease lapses.
func TestCloseRemovesAnOpenAnswer(t *testing.T) {
	c, channel := atNode(t)
	other, _ := atNode(t)
	answer := askQuestion(t, c, channel)
	left := make(chan []Message, 1)
	source := func(yield func(string, error) bool) {
		yield("half", nil)
		c.Close()
		messages, _ := other.History(channel, nil).Collect(t.Context())
		left <- messages
	}
	for range 2 { // the second call begins after Close
		wantError(t, errorOf(c.StreamAnswer(t.Context(), answer, source, nil)), ErrUnavailable, ErrClosed)
	}
	if messages := <-left; len(messages) != 1 {
		t.Errorf("got %v", messages)
	}
}

func askQuestion(t *testing.T, c *Client, channel string) Answer {
	question, err := c.Send(t.Context(), channel, "ann", Text("why?"), nil)
	if err != nil {
		t.Fatal(err)
	}
	return Answer{Channel: channel, QuestionSeq: question.Seq, FromUID: "bot"}
}

func TestAStopEndsTheContextOfASilentSource(t *testing.T) {
	c, channel := atNode(t)
	answer, seqs := askQuestion(t, c, channel), make(chan int64)
	source := func(ctx context.Context, begun Sent) iter.Seq2[string, error] {
		return func(func(string, error) bool) {
			if m, err := c.StopAnswer(t.Context(), answer); m.State != StateStopped {
				t.Errorf("got %v, %v", m, err)
			}
			<-ctx.Done()
			seqs <- begun.Seq
		}
	}
	sent, err := c.StreamAnswerFrom(t.Context(), answer, source, nil)
	if seq := <-seqs; err != nil || !sent.Duplicate || sent.Seq != seq {
		t.Errorf("got %v, %v; want the seq %d", sent, err, seq)
	}
}

func TestThePanicOfASourceReachesTheCaller(t *testing.T) {
	c, channel := atNode(t)
	defer func() {
		cause := recover()
		if left, err := c.History(channel, nil).Collect(t.Context()); cause != "model" || len(left) != 1 {
			t.Errorf("got %v, %v, %v", cause, left, err)
		}
	}()
	c.StreamAnswer(t.Context(), askQuestion(t, c, channel), func(func(string, error) bool) { panic("model") }, nil)
}

func TestTheLastEventHasTheWholeText(t *testing.T) {
	c, channel := atNode(t)
	ctx := t.Context()
	for want, payload := range map[string]func(string) Payload{
		"Because.": Text,
		"Be":       func(text string) Payload { return JSON([]string{text}) },
	} {
		question, err := c.Send(ctx, channel, "ann", Text("why?"), nil)
		if err != nil {
			t.Fatal(err)
		}
		answer := Answer{Channel: channel, QuestionSeq: question.Seq, FromUID: "bot"}
		events := c.FollowAnswer(answer, nil)
		_, err = c.StreamAnswer(ctx, answer, func(yield func(string, error) bool) {
			yield("Be", nil)
			for event, err := range events.All(ctx) {
				if err != nil || event.Text == "Be" {
					break
				}
			}
			yield("cause.", nil)
		}, &AnswerOptions{Payload: payload})
		rest, _ := events.Collect(ctx)
		if err != nil || len(rest) != 1 || rest[0].Text != want || "Be"+rest[0].Added != want {
			t.Errorf("got %v, %v; want %s", rest, err, want)
		}
	}
}

// Its JSON lacks the encoding, so a task queue must not seem to keep it.
func TestAPayloadAloneIsNotReadFromJSON(t *testing.T) {
	var task NewMessage
	if err := jsonv1.Unmarshal([]byte(`{"Payload":{"a":1}}`), &task); err == nil {
		t.Errorf("got %#v", task)
	}
}

func TestAMapAlwaysHasTheSameBytes(t *testing.T) {
	value := map[string]any{"c": 1, "a": map[int]bool{2: true, 1: true, 3: true}, "b": nil}
	for range 50 {
		if got := JSON(value).String(); got != `{"a":{"1":true,"2":true,"3":true},"b":null,"c":1}` {
			t.Fatal(got)
		}
	}
}

func TestDecodeFillsFieldsWithoutTags(t *testing.T) {
	type reply struct{ Text, ReplyTo, ID, Id string }
	var got reply
	err := JSON(jsontext.Value(`{"text":"hi","reply_to":"a","ID":"b","Id":"c","other":1}`)).Decode(&got)
	if err != nil || got != (reply{"hi", "a", "b", "c"}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestAClientPrintsNoToken(t *testing.T) {
	c := clientOf(t, "node.test", &Options{Token: "secret"})
	if text := fmt.Sprintf("%v %+v %#v", c, c, c); strings.Contains(text, "secret") {
		t.Error(text)
	}
}

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{"30d": 30 * day, "1d12h": 36 * time.Hour, "1s": time.Second} {
		if got, err := parseDuration(text); got != want {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
}
