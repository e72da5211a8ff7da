package storeparts

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// Like a rate limit's record, a heartbeat is a short string with an ID and an expiry time. Stores therefore keep
// heartbeats among the limit records, under a group number that no real group has. This needs no extra table or
// privileges, and no release can mistake a heartbeat for a group's record.

const (
	// HeartbeatGroup is the group number under which heartbeats are stored. Real groups are numbered from 1.
	HeartbeatGroup = 0
	// NoGroup is the group number for records of the zero [store.LimitGroup], such as timelines. Both numbers are
	// stored, so they must not change.
	NoGroup = -1
	// ExpiredHeartbeats is the most expired heartbeats that one save removes.
	ExpiredHeartbeats = 100
)

// NewHeartbeatRecord converts a heartbeat to a limit record, whose version is the time of the save.
func NewHeartbeatRecord(id int64, value string, now time.Time) store.LimitRecord {
	return store.LimitRecord{ID: id, Version: now.UnixMicro(), Expires: now.Add(store.HeartbeatRetention).UnixMicro(), Value: value}
}

// HeartbeatsOf is the inverse of [NewHeartbeatRecord].
func HeartbeatsOf(records []store.LimitRecord) []store.Heartbeat {
	heartbeats := make([]store.Heartbeat, len(records))
	for i, r := range records {
		heartbeats[i] = store.Heartbeat{SavedAt: time.UnixMicro(r.Version).UTC(), Value: r.Value}
	}
	return heartbeats
}
