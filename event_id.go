package rheo

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"sync/atomic"
	"time"
)

// An event without an ID gets a UUIDv7, which starts with a timestamp. Increasing IDs all land on the last page of the
// database's index, whereas random IDs would touch a random page per event. [ScheduledEvent].Version is such an ID too,
// and orders the scheduled events that are due at the same time.
//
// The SQL function append in pgstore generates the same format. The Redis store needs no index at all for increasing,
// lowercase UUIDv7s.

// idSource generates increasing UUIDv7s with twelve bits of sub-millisecond time (RFC 9562, method 3). The zero value
// is ready to use, and is safe for concurrent use.
type idSource struct {
	last atomic.Uint64 // the latest ID's time, in the ticks of toUUIDTicks
}

// toUUIDTicks converts a time to UUIDv7 ticks, of which there are 4096 per millisecond.
func toUUIDTicks(at time.Time) uint64 {
	ns := at.UnixNano()
	ms := ns / int64(time.Millisecond)
	return uint64(ms<<12 | (ns%int64(time.Millisecond))<<12/int64(time.Millisecond)) //nolint:gosec // it wraps far outside the years that fit
}

// next returns an ID for the given time. If that time is not later than the previous ID's, it adds one tick to the
// previous ID's time to keep the IDs increasing, unless the clock has been set back by more than a second.
func (s *idSource) next(now time.Time) string {
	const second = 1000 << 12
	at := toUUIDTicks(now)
	for {
		last := s.last.Load()
		mine := at
		if last >= at && last-at < second {
			mine = last + 1
		}
		if s.last.CompareAndSwap(last, mine) {
			return formatUUID(mine)
		}
	}
}

func formatUUID(at uint64) string {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], at>>12<<16|0x7000|at&0xfff)
	_, _ = rand.Read(b[8:]) // documented never to fail
	b[8] = b[8]&0x3f | 0x80

	var s [36]byte
	hex.Encode(s[:8], b[:4])
	hex.Encode(s[9:13], b[4:6])
	hex.Encode(s[14:18], b[6:8])
	hex.Encode(s[19:23], b[8:10])
	hex.Encode(s[24:], b[10:])
	s[8] = '-'
	s[13] = '-'
	s[18] = '-'
	s[23] = '-'
	return string(s[:])
}
