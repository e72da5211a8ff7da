package storekit

import (
	"fmt"
	"hash/fnv"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
)

// Identity returns the ID for [rheo.StreamInfo] or [rheo.GroupInfo]. Own is what the store calls the stream or the group, such as the key
// of its row. Either argument may come again: a key after a restore, and a time if a test has stopped the clock.
//
// Saved positions contain the result, so it must never change.
func Identity[K int64 | uint32 | string](createdAt time.Time, own K) string {
	hash := fnv.New64a()
	_, _ = fmt.Fprintf(hash, "%d %v", createdAt.UnixMicro(), own) // a hash takes everything
	return strconv.FormatUint(hash.Sum64(), 36)
}

// CheckStreamID returns [rheo.ErrNotFound] if a request wants another stream than the one that has the name now. A store that has
// cached the stream must ask the database before it returns this error.
func CheckStreamID(wanted, id string) error { return checkID("stream", wanted, id) }

// CheckGroupID is like [CheckStreamID], for a group.
func CheckGroupID(wanted, id string) error { return checkID("group", wanted, id) }

func checkID(kind, wanted, id string) error {
	if wanted == "" || wanted == id {
		return nil
	}
	return fmt.Errorf("%w: the %s was deleted and created again", rheo.ErrNotFound, kind)
}
