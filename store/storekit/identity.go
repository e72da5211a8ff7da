package storekit

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
)

// A name does not identify a stream or a group. Somebody may delete "orders" and create it again, and then sequence 7
// is another event. So each has an ID, and requests that rely on what they have read earlier carry it.

// Identity returns the ID for [rheo.StreamInfo] or [rheo.GroupInfo]. Own is what the store calls the stream or the group,
// such as the key of its row. The ID depends on both arguments, because each alone can repeat: a key after a restore, and a
// time if a test has stopped the clock.
//
// Saved positions contain the result, so it must never change.
func Identity[K int64 | uint32 | string](createdAt time.Time, own K) string {
	hash := fnv.New64a()
	_, _ = fmt.Fprintf(hash, "%d %v", createdAt.UnixMicro(), own) // a hash takes everything
	return strconv.FormatUint(hash.Sum64(), 36)
}

// RandomKey returns a key for the row of a new stream or group. A counter would come to the same number again after a restore, and a
// process that remembers the number would use the wrong row. The key fits into 32 bits, and lies above those that a counter has given.
func RandomKey() int64 { return 1<<30 + rand.Int64N(1<<30) }

// CheckStreamID returns [rheo.ErrNotFound] if a request wants another stream than the one that has the name now. A store that has
// cached the stream must ask the database before it returns this error.
func CheckStreamID(wanted, id string) error { return checkSame("stream", wanted, id) }

// CheckGroupID is like [CheckStreamID], for a group.
func CheckGroupID(wanted, id string) error { return checkSame("group", wanted, id) }

// CheckPartitions is like [CheckStreamID], for the number of partitions in an append. The store need not ask the database first, if it
// drops the stream from its cache: the client repeats the append.
func CheckPartitions(wanted, partitions int) error { return checkSame("stream", wanted, partitions) }

func checkSame[T comparable](kind string, wanted, found T) error {
	var unset T
	if wanted == unset || wanted == found {
		return nil
	}
	return fmt.Errorf("%w: the %s was deleted and created again", rheo.ErrNotFound, kind)
}
