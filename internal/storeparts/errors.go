package storeparts

import (
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// ErrNoStream is the error to return when the stream does not exist.
var ErrNoStream = fmt.Errorf("%w: the stream does not exist; create it with EnsureStream", rheo.ErrNotFound)

// ErrNoGroup is the error to return when the stream exists but the group does not.
var ErrNoGroup = fmt.Errorf("%w: the group does not exist; create it with EnsureGroup", rheo.ErrNotFound)

// UnexpectedLast returns the error for an append whose expected last sequence number does not match the partition's.
func UnexpectedLast(partition int, want, last int64) error {
	return fmt.Errorf("%w: %w: the last event of partition %d has sequence %d, not %d", rheo.ErrConflict, store.ErrOtherLast, partition, last, want)
}
