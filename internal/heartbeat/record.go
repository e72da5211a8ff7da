// Package heartbeat lets any process see which processes consume a group, including those that are idle.
//
// Each process saves a single record for all of its groups every 15 seconds, and immediately when a consumer starts or
// stops. A process counts as gone once its record is 45 seconds old.
package heartbeat

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/store"
)

const (
	// Interval is how often a process saves its record.
	Interval = 15 * time.Second
	// KeepAliveInterval is how often a process calls KeepAlive for a group. It must be a multiple of Interval.
	KeepAliveInterval = time.Minute
	longestSilence    = 3 * Interval
)

// record is the value of a [store.Heartbeat]. Its times are relative to the save, so the process's clock does not have
// to be accurate. The SQL stores' lag views read these records, so neither the JSON names nor digestOf may change.
type record struct {
	ID      int64   `json:"id,omitempty,string"` // lets a writer recognize its own record
	Name    string  `json:"name"`
	Version string  `json:"version"`
	Entries []entry `json:"groups"`

	Build string `json:"build,omitempty"`
	// Uptime is the client's age in milliseconds.
	Uptime int64 `json:"uptime,omitempty"`
	// Activity describes the busy groups, keyed by digest. The other groups are idle, unless IsPartial is true, which
	// means that some busy groups did not fit.
	Activity  map[string]activity.Stored `json:"activity,omitempty"`
	IsPartial bool                       `json:"partial,omitempty"`
	// Filters maps each filter that the program asks for, as JSON, to the concatenated digests of its groups.
	Filters map[string]string `json:"filters,omitempty"`

	filterByDigest map[string]string // the reverse of Filters; only readers set it
}

// entry lists the groups that the process runs in the same way, so that their usage is stored only once.
type entry struct {
	usage
	// Digests is the concatenation of the groups' digests.
	Digests string `json:"digests"`
}

// Work describes the handlers that a process has for a group.
type Work struct {
	Concurrency  int             `json:"concurrency,omitempty"`
	FullPool     dbpool.Shortage `json:"full_pool,omitzero"`
	CallLimit    time.Duration   `json:"call_limit,omitempty"`
	CallInterval time.Duration   `json:"call_interval,omitempty"`
	IsDisplaced  bool            `json:"displaced,omitempty"`
	// Partitions lists the partitions that the process fetches from, separated by spaces, or is empty for all of them.
	Partitions string   `json:"partitions,omitempty"`
	Refusals   Refusals `json:"refusals,omitzero"`
	// HasFilter is true if the program has a filter, even if the record has no room for it. It outlasts a stop.
	HasFilter bool `json:"has_filter,omitempty"`
	// BusyProgram is the process's [Writer.Program] while long calls occupy all its handlers, and is empty otherwise.
	BusyProgram string `json:"busy_program,omitempty"`
}

// usage says how a process runs a group.
type usage struct {
	Work
	IsStopped bool `json:"stopped,omitempty"`
	// StoppedAgo is in whole seconds.
	StoppedAgo int64 `json:"stopped_ago,omitempty"`
}

const digestSize = 8

// digestOf returns a short identifier for a group, so that a record has room for thousands of groups, however long
// their names are.
func digestOf(g store.GroupName) string {
	sum := sha256.Sum256([]byte(g.Stream + "\x00" + g.Group))
	return base64.RawStdEncoding.EncodeToString(sum[:])[:digestSize]
}

// addActivity adds as many activity reports as fit into the record's remaining space, starting with the groups that
// have gone longest without progress.
func (r *record) addActivity(reports map[store.GroupName]*activity.Report, now time.Time) {
	r.IsPartial = len(reports) > 0
	room := store.MaxHeartbeatBytes - len(r.encode()) - len(`,"activity":{}`)
	groups := slices.SortedFunc(maps.Keys(reports), func(a, b store.GroupName) int {
		return cmp.Or(reports[a].LastProgress.Compare(reports[b].LastProgress), cmp.Compare(a.Stream, b.Stream))
	})
	r.Activity = make(map[string]activity.Stored)
	for _, g := range groups {
		stored := reports[g].Encode(now)
		encoded, _ := json.Marshal(stored) // cannot fail: only numbers
		room -= digestSize + len(`"":,`) + len(encoded)
		if room < 0 {
			return
		}
		r.Activity[digestOf(g)] = stored
	}
	r.IsPartial = false
}

// addFilters adds as many filters as fit into the record's remaining space.
func (r *record) addFilters(filters map[store.GroupName]string) {
	digests := make(map[string][]string)
	for g, filter := range filters {
		digests[filter] = append(digests[filter], digestOf(g))
	}
	room := store.MaxHeartbeatBytes - len(r.encode()) - len(`,"filters":{}`)
	r.Filters = make(map[string]string)
	for _, filter := range slices.Sorted(maps.Keys(digests)) {
		quoted, _ := json.Marshal(filter) // cannot fail: a string
		size := len(quoted) + len(`:"",`) + digestSize*len(digests[filter])
		if size <= room {
			room -= size
			slices.Sort(digests[filter])
			r.Filters[filter] = strings.Join(digests[filter], "")
		}
	}
}

// encode returns the record as JSON, dropping groups from the end if it would otherwise be too long.
func (r *record) encode() string {
	for {
		encoded, err := json.Marshal(r)
		if err != nil {
			panic(err) // cannot happen: only strings and numbers
		}
		excess := len(encoded) - store.MaxHeartbeatBytes
		if excess <= 0 {
			return string(encoded)
		}
		last := &r.Entries[len(r.Entries)-1]
		kept := (len(last.Digests) - excess) / digestSize
		if kept > 0 {
			last.Digests = last.Digests[:kept*digestSize]
		} else {
			r.Entries = r.Entries[:len(r.Entries)-1]
		}
	}
}

var readVersion = sync.OnceValue(func() string {
	const module = "github.com/rheo-go/rheo"
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "(devel)"
	}
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path != module {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		if m.Version != "" {
			return m.Version
		}
	}
	return "(devel)"
})
