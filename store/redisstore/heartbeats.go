package redisstore

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/store"
)

// Each process periodically saves a heartbeat, so that tools can list the running processes. All heartbeats are in one
// hash, as "<time in ms> <value>". heartbeats.lua adds the server's time and removes expired heartbeats.

var heartbeatsScript = loadScript("heartbeats")

// SaveHeartbeat implements [store.HeartbeatKeeper].
func (rs *redisStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	if err := rs.beginCall(ctx); err != nil {
		return err
	}
	retention := formatInt(store.HeartbeatRetention.Milliseconds())
	_, err := rs.runScript(ctx, mayChange, heartbeatsScript, []string{rs.heartbeatsKey()}, rs.testTime(), formatInt(id), value, retention)
	return err
}

// Heartbeats implements [store.HeartbeatKeeper].
func (rs *redisStore) Heartbeats(ctx context.Context) (records []store.Heartbeat, now time.Time, err error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, now, err
	}
	result, err := rs.runScript(ctx, readOnly, heartbeatsScript, []string{rs.heartbeatsKey()}, rs.testTime())
	if err != nil {
		return nil, now, err
	}
	var millis int64
	var fields []any
	if !scanReply(result, &millis, &fields) {
		return nil, now, heartbeatsScript.unexpectedReply()
	}
	for _, field := range fields {
		text, _ := field.(string)
		number, value, _ := strings.Cut(text, " ")
		savedAt, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			return nil, now, heartbeatsScript.unexpectedReply()
		}
		records = append(records, store.Heartbeat{SavedAt: time.UnixMilli(savedAt).UTC(), Value: value})
	}
	return records, time.UnixMilli(millis).UTC(), nil
}
