// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"hash/crc32"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	maxSlots         = 4096
	minAvoid         = 2 * time.Second // no hint leads to a node that has failed, for this long
	avoidFactor      = 10              // and this many times as long as the failure took
	maxAvoid         = time.Minute
	silentTime       = 5 * time.Second // retries pass over a node that was silent: longer than an election
	degradedTime     = 5 * time.Second // no hint leads to a node that says it is degraded
	searchAfter      = 16              // forwarded requests; a client that makes fewer would gain nothing from a search
	firstSearchPause = 500 * time.Millisecond
	maxSearchPause   = 30 * time.Second // for an address that does not answer
)

// leaders knows which of the given addresses leads the slot of a channel, as far as the headers of replies tell. A node
// is the index of its address, so no reply can add one. An id of 0 is unknown.
type leaders struct {
	mu        sync.Mutex
	home      int // where a call begins without a hint
	nodes     []nodeState
	slots     []uint64 // the id of each slot's leader
	forwarded int      // requests whose leader had no address
	inquiries map[inquiryKey]*inquiry
}

type nodeState struct {
	id           uint64 // of the node that has last replied here; 0 again after an attempt without a reply
	cluster      string // of that node; ids mean something only inside one cluster
	isDegraded   bool   // as its last reply said
	repliedAt    time.Time
	avoidedUntil time.Time
	silentUntil  time.Time
	searchedAt   time.Time
	searchPause  time.Duration

	// How long abandoned attempts have waited since the node last served a call, counted up to waitedUntil.
	waited      time.Duration
	waitedUntil time.Time
}

func (n *nodeState) avoid(d time.Duration) {
	if until := time.Now().Add(d); until.After(n.avoidedUntil) {
		n.avoidedUntil = until
	}
}

// A route is the channel in the path of a request. It is zero if there is none.
type route struct {
	path string // up to the end of the channel
	hash uint32 // of its id
}

func routeOf(path string) route {
	rest, isChannel := strings.CutPrefix(path, "/v1/channels/")
	_, rest, hasID := strings.Cut(rest, "/")
	end := strings.IndexAny(rest, "/?")
	if end < 0 {
		end = len(rest)
	}
	id, err := url.PathUnescape(rest[:end])
	if !isChannel || !hasID || id == "" || err != nil {
		return route{}
	}
	return route{path[:len(path)-len(rest)+end], crc32.ChecksumIEEE([]byte(id))}
}

// numberIn returns 0 unless the header is a number. The name must be canonical.
func numberIn(header http.Header, name string) uint64 {
	if values := header[name]; len(values) == 1 {
		if number, err := strconv.ParseUint(values[0], 10, 64); err == nil {
			return number
		}
	}
	return 0
}

func newLeaders(count int) *leaders {
	return &leaders{
		home:      rand.N(count),
		nodes:     slices.Repeat([]nodeState{{searchPause: firstSearchPause}}, count),
		slots:     make([]uint64, 1),
		inquiries: map[inquiryKey]*inquiry{},
	}
}

func (l *leaders) slotOf(r route) int {
	return int(r.hash % uint32(len(l.slots)))
}

// next returns the first node in turn after the given one that is usable, or else the fallback. It needs the lock.
func (l *leaders) next(node, fallback int, isUsable func(*nodeState) bool) int {
	for step := range l.nodes {
		if other := (node + 1 + step) % len(l.nodes); isUsable(&l.nodes[other]) {
			return other
		}
	}
	return fallback
}

// begin returns the home node. If that is degraded, the next one that is not avoided becomes the home.
func (l *leaders) begin() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nodes[l.home].isDegraded {
		l.home = l.next(l.home, l.home, func(n *nodeState) bool { return !time.Now().Before(n.avoidedUntil) })
	}
	return l.home
}

// leave makes the next node the home, and returns it. It passes over those that were silent just now, unless all were.
func (l *leaders) leave(node int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	isUsable := func(n *nodeState) bool { return n.id != 0 || !time.Now().Before(n.silentUntil) }
	l.home = l.next(node, (node+1)%len(l.nodes), isUsable)
	return l.home
}

// identify takes any reply, and reports whether it is from a node that works. It needs the lock.
func (l *leaders) identify(node int, reply *http.Response) bool {
	n, id := &l.nodes[node], numberIn(reply.Header, "Lethe-Node")
	cluster := reply.Header.Get("Lethe-Cluster")
	if cluster != n.cluster && len(cluster) == 16 && strings.Trim(cluster, "0123456789abcdef") == "" {
		n.cluster = cluster
	}
	if _, n.isDegraded = reply.Header["Lethe-Degraded"]; n.isDegraded {
		// It hands over its slots, so only a newer hint may lead to it.
		n.avoid(degradedTime)
		for slot, leader := range l.slots {
			if leader == id {
				l.slots[slot] = 0
			}
		}
	}
	if reply.StatusCode >= 500 || id == 0 {
		return false
	}

	if n.id != 0 && n.id != id { // behind a balancer this happens again and again, and hints are useless
		n.avoid(minAvoid)
	}
	n.id, n.repliedAt = id, time.Now()
	return true
}

// learn takes the reply to a request of the caller.
func (l *leaders) learn(node int, r route, reply *http.Response) {
	if len(l.nodes) == 1 {
		return
	}
	leader, count := numberIn(reply.Header, "Lethe-Leader"), numberIn(reply.Header, "Lethe-Slot-Count")
	l.mu.Lock()
	defer l.mu.Unlock()
	if reply.StatusCode < 500 {
		l.nodes[node].waited, l.nodes[node].waitedUntil = 0, time.Now()
	}
	if !l.identify(node, reply) || l.nodes[node].isDegraded {
		return
	}
	if r.path == "" || leader == 0 || count == 0 || count > maxSlots {
		return
	}
	if len(l.slots) != int(count) {
		l.slots = make([]uint64, count)
	}

	// A new leader without an address may have replaced the node at one of them.
	hasAddress := slices.ContainsFunc(l.nodes, func(n nodeState) bool { return n.id == leader })
	if !hasAddress && !slices.Contains(l.slots, leader) {
		for i := range l.nodes {
			l.nodes[i].searchPause = firstSearchPause
		}
	}
	l.slots[l.slotOf(r)] = leader
}

func (l *leaders) inOneCluster(node, other int) bool {
	return l.nodes[node].cluster != "" && l.nodes[node].cluster == l.nodes[other].cluster
}

// choose returns the watch of a first attempt, which has its node. It also returns the nodes to ask for their ids,
// because the leader has no address.
func (l *leaders) choose(r route, home int) (*watch, []int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	node, unknown := l.nodeFor(l.slots[l.slotOf(r)], home)
	id, cluster := l.nodes[node].id, l.nodes[home].cluster
	return &watch{route: r, node: node, home: home, id: id, cluster: cluster, begunAt: time.Now()}, unknown
}

func (l *leaders) nodeFor(leader uint64, home int) (node int, unknown []int) {
	if leader == 0 || l.nodes[home].id == leader {
		return home, nil
	}
	for node := range l.nodes {
		if l.nodes[node].id == leader && l.inOneCluster(node, home) {
			if time.Now().Before(l.nodes[node].avoidedUntil) {
				return home, nil
			}
			return node, nil
		}
	}
	if l.forwarded = min(l.forwarded+1, searchAfter); l.forwarded < searchAfter {
		return home, nil
	}
	return home, l.search(home)
}

// search doubles the pauses of an address that answers without end, because the leader may not be among them.
func (l *leaders) search(home int) (nodes []int) {
	now := time.Now()
	for node := range l.nodes {
		n := &l.nodes[node]
		pause := n.searchPause
		if n.id == 0 {
			pause = min(pause, maxSearchPause)
		}
		if node != home && now.Sub(n.searchedAt) >= pause {
			n.searchedAt, n.searchPause = now, 2*pause
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// abandoned takes an attempt whose context has ended, and whose reply was due from the given time on. Calls with short
// deadlines never reach a timeout. So their waits add up, and later calls leave a node that serves none of them.
func (l *leaders) abandoned(node int, dueAt time.Time) {
	l.mu.Lock()
	n := &l.nodes[node]
	if more := min(time.Since(dueAt), time.Since(n.waitedUntil)); more > 0 {
		n.waited, n.waitedUntil = n.waited+more, time.Now()
	}
	isSilent, isHome := n.waited >= watchAfter, node == l.home
	if isSilent {
		n.waited = 0
	}
	l.mu.Unlock()

	if isSilent {
		l.failed(node, "no_reply", watchAfter)
		if isHome {
			l.leave(node)
		}
	}
}

// failed avoids the node. If it was silent, it must also answer a search before a hint leads to it again.
func (l *leaders) failed(node int, code string, took time.Duration) {
	if code == "busy" || code == "queue_full" || code == "disk_full" { // the node works, and no other could help
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	n, now := &l.nodes[node], time.Now()
	n.avoidedUntil = now.Add(min(minAvoid+avoidFactor*took, maxAvoid))
	if code == "no_reply" {
		n.id, n.silentUntil, n.searchPause = 0, now.Add(silentTime), firstSearchPause
	}
}
