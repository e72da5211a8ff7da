// Package heartbeat lets every process see which processes consume a group, also idle ones.
//
// A process saves one record every 15 seconds, however many groups it runs, and at once when a consumer starts or stops. A process whose
// record is 45 seconds old counts as gone.
//
// Earlier releases save no record. They only call KeepAlive once a minute, which sets a time in each group. This release makes that call,
// too, because retention relies on it. So each record says when its process has last made the call. If the time in a group is later than all
// of these, a process of an earlier release runs the group.
package heartbeat

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/store"
)

const (
	// Interval is the time between two saves of a process.
	Interval = 15 * time.Second
	// KeepAliveInterval is the time between two calls of KeepAlive for a group. It must be a multiple of Interval.
	KeepAliveInterval = time.Minute
	// longestSilence is the age from which a record no longer shows that its process runs.
	longestSilence = 3 * Interval
)

// record is the value of a [store.Heartbeat]. Its times count from the save, so the clock of the process does not matter.
// Other releases read it, so its JSON names and digestOf must not change.
type record struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	// KeepAlive is when the last call of KeepAlive has ended, in milliseconds. It is positive if a call follows the save.
	KeepAlive int64   `json:"keep_alive"`
	Entries   []entry `json:"groups"`

	Build string `json:"build,omitempty"`
	// Uptime is the age of the client in milliseconds, and at least 1. A release without Activity leaves it out.
	Uptime int64 `json:"uptime,omitempty"`
	// Activity has the groups at work, by their digest. The others are idle, unless IsPartial is true.
	Activity  map[string]activity.Stored `json:"activity,omitempty"`
	IsPartial bool                       `json:"partial,omitempty"`
}

// entry has the groups that a process runs in the same way.
type entry struct {
	usage
	// Digests has the digest of each group, without a separator.
	Digests string `json:"digests"`
}

// Work describes the handlers that a process has for a group.
type Work struct {
	Concurrency  int             `json:"concurrency,omitempty"`
	FullPool     dbpool.Shortage `json:"full_pool,omitzero"`
	CallLimit    time.Duration   `json:"call_limit,omitempty"`
	CallInterval time.Duration   `json:"call_interval,omitempty"`
}

// usage says how a process runs a group.
type usage struct {
	Work
	IsStopped bool `json:"stopped,omitempty"`
	// StoppedAgo is the number of whole seconds since the stop.
	StoppedAgo int64 `json:"stopped_ago,omitempty"`
}

const digestSize = 8

// digestOf returns a short name for a group, so that a record has room for thousands of groups, however long their names are.
func digestOf(g store.GroupName) string {
	sum := sha256.Sum256([]byte(g.Stream + "\x00" + g.Group))
	return base64.RawStdEncoding.EncodeToString(sum[:])[:digestSize]
}

// addActivity fills the room that the entries leave, first with the groups whose last progress is longest ago.
func (r *record) addActivity(reports map[store.GroupName]*activity.Report, now time.Time) {
	r.IsPartial = len(reports) > 0
	room := store.MaxHeartbeatBytes - len(r.encode()) - len(`,"activity":{}`)
	groups := slices.SortedFunc(maps.Keys(reports), func(a, b store.GroupName) int {
		return cmp.Or(reports[a].LastProgress.Compare(reports[b].LastProgress), cmp.Compare(a.Stream, b.Stream))
	})
	r.Activity = make(map[string]activity.Stored)
	for _, g := range groups {
		stored := reports[g].Encode(now)
		encoded, _ := json.Marshal(stored) // it has only numbers
		room -= digestSize + len(`"":,`) + len(encoded)
		if room < 0 {
			return
		}
		r.Activity[digestOf(g)] = stored
	}
	r.IsPartial = false
}

// encode returns the record as JSON. If that is too long, it leaves out the last groups.
func (r *record) encode() string {
	for {
		encoded, err := json.Marshal(r)
		if err != nil {
			panic(err) // the record has only texts and numbers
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

// readVersion returns the version of Rheo in this program.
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
