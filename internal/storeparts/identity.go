package storeparts

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
)

// A name is not enough to identify a stream or group. If someone deletes "orders" and recreates it, sequence number 7
// refers to a different event. Streams and groups therefore have IDs, and a request that relies on an earlier read
// includes the ID that it expects.

// Identity computes the ID for [rheo.StreamInfo] or [rheo.GroupInfo] from the creation time and the store's own
// identifier, such as a primary key. It needs both because either can repeat: the key after a restore, and the time
// when a test has stopped the clock.
//
// The result is stable across releases, because saved positions contain it.
func Identity[K int64 | uint32 | string](createdAt time.Time, own K) string {
	hash := fnv.New64a()
	_, _ = fmt.Fprintf(hash, "%d %v", createdAt.UnixMicro(), own) // writing to a hash never fails
	return strconv.FormatUint(hash.Sum64(), 36)
}

// RandomKey returns a primary key for a new stream or group. It is random because a counter would repeat after a
// restore, leading a process with a cached key to the wrong row. The key fits in 32 bits, and is higher than those
// assigned by a counter.
func RandomKey() int64 { return 1<<30 + rand.Int64N(1<<30) }

// CheckStreamID returns [rheo.ErrNotFound] if a request expects a different stream from the one that currently has
// the name. A store that has cached the stream must check the database before it returns this error.
func CheckStreamID(wanted, id string) error { return checkSame("stream", wanted, id) }

// CheckGroupID is like [CheckStreamID], for a group.
func CheckGroupID(wanted, id string) error { return checkSame("group", wanted, id) }

// CheckPartitions is like [CheckStreamID], for the number of partitions in an append. The store need not check the
// database first as long as it evicts the stream from its cache, because the client retries the append.
func CheckPartitions(wanted, partitions int) error { return checkSame("stream", wanted, partitions) }

func checkSame[T comparable](kind string, wanted, found T) error {
	var unset T
	if wanted == unset || wanted == found {
		return nil
	}
	return fmt.Errorf("%w: the %s was deleted and created again", rheo.ErrNotFound, kind)
}
