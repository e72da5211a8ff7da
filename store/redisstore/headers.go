package redisstore

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Filters are evaluated in Go, but XRANGE can only return whole events. To avoid downloading large payloads just to
// find that their events have the wrong type, this file reads the log through a script that strips the unwanted
// payloads.

var readHeadersScript = loadScript("read_headers")

// wantedPayloads says which events keep their payloads. The zero value strips them all.
type wantedPayloads struct {
	through int64    // the events up to this sequence
	types   []string // and the events of these types
}

// headerPage is the reply of read_headers.lua.
type headerPage struct {
	entries []any
	bytes   int   // the events' size before stripping, which Redis had to read
	last    int64 // the partition's last sequence
}

func (rs *redisStore) readHeaderPage(ctx context.Context, p part, r store.Range, count int, wanted wantedPayloads) (headerPage, error) {
	args := []any{formatInt(r.From), formatInt(r.To), formatInt(int64(count)), formatInt(wanted.through)}
	for _, name := range wanted.types {
		args = append(args, name)
	}
	keys := p.keys()
	reply, err := rs.runScript(ctx, readOnly, readHeadersScript, []string{keys.meta, keys.log}, args...)
	if err != nil {
		return headerPage{}, err
	}
	values, _ := reply.([]any)
	if len(values) != 3 {
		return headerPage{}, readHeadersScript.unexpectedReply()
	}
	entries, hasEntries := values[0].([]any)
	bytes, hasBytes := values[1].(int64)
	last, hasLast := values[2].(int64)
	if !hasEntries || !hasBytes || !hasLast {
		return headerPage{}, readHeadersScript.unexpectedReply()
	}
	return headerPage{entries: entries, bytes: int(bytes), last: last}, nil
}

// readHeaders returns up to limit events from the sequence first on, without their payloads. It reads in pages, because
// other clients wait while the script runs.
func (rs *redisStore) readHeaders(ctx context.Context, p part, first int64, limit int) (all []rheo.Event, err error) {
	size := pageSize{count: firstPage / 2}
	for len(all) < limit {
		count := min(size.count, limit-len(all))
		page, err := rs.readHeaderPage(ctx, p, store.Range{From: first, To: maxSequence}, count, wantedPayloads{})
		if err != nil {
			return nil, err
		}
		events, err := decodeEntries(p, page.last, page.entries)
		if err != nil {
			return nil, err
		}
		all = append(all, events...)
		if len(page.entries) < count || len(events) == 0 {
			break
		}
		first = events[len(events)-1].Sequence + 1
		size.adaptTo(page.bytes)
	}
	return all, nil
}

// listWantedTypes returns the event types that a filter is restricted to, or nil if the filter doesn't list any.
func listWantedTypes(where []store.Predicate) (types []string) {
	for _, p := range where {
		if p.Field != "type" || p.Op != "in" && p.Op != "=" {
			continue
		}
		for _, value := range p.Values {
			if name, ok := value.(string); ok {
				types = append(types, name)
			}
		}
	}
	return types
}
