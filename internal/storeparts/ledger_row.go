package storeparts

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
)

// DecodeLedger decodes the ledger stored in a database row. An empty value stands for a ledger on which everything
// up to the cursor is finished.
func DecodeLedger(encoded []byte, cursor int64, partition int) (*ledger.Ledger, error) {
	l := ledger.New(cursor)
	if len(encoded) == 0 {
		return l, nil
	}
	err := l.UnmarshalBinary(encoded)
	switch {
	case errors.Is(err, ledger.ErrVersion):
		return nil, NewerVersionError(fmt.Errorf("the ledger of partition %d: %w", partition, err))
	case err != nil:
		return nil, fmt.Errorf("%w: the ledger of partition %d is damaged; restore the database from a backup, or use Seek: %w", rheo.ErrRefused, partition, err)
	}
	return l, nil
}

// RandomVersion returns a fresh positive version for a row. It is random because a server crash can lose the latest
// versions, after which a counter would produce the same numbers again.
func RandomVersion() int64 {
	for {
		if version := rand.Int64(); version != 0 {
			return version
		}
	}
}
