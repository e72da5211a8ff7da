package storeparts

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// A heartbeat is a small text with an ID and an expiry, like the record of a rate. So stores keep it among these records, under a group
// number that no group has. It needs no table of its own and no further privileges, and no release reads it by mistake.

const (
	// HeartbeatGroup is the number under which a store keeps heartbeats. The numbers of groups begin at 1.
	HeartbeatGroup = 0
	// NoGroup is the number for the records of the zero [store.LimitGroup], such as timelines. Both are stored.
	NoGroup = -1
	// ExpiredHeartbeats is how many old heartbeats one save removes.
	ExpiredHeartbeats = 100
)

// NewHeartbeatRecord returns a heartbeat as the record of a limit. Its version is the time of the save.
func NewHeartbeatRecord(id int64, value string, now time.Time) store.LimitRecord {
	return store.LimitRecord{ID: id, Version: now.UnixMicro(), Expires: now.Add(store.HeartbeatRetention).UnixMicro(), Value: value}
}

// HeartbeatsOf is the reverse of [NewHeartbeatRecord].
func HeartbeatsOf(records []store.LimitRecord) []store.Heartbeat {
	heartbeats := make([]store.Heartbeat, len(records))
	for i, r := range records {
		heartbeats[i] = store.Heartbeat{SavedAt: time.UnixMicro(r.Version).UTC(), Value: r.Value}
	}
	return heartbeats
}
