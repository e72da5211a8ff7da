package storeparts

import (
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// ErrGivenUp is the result of renewing or acknowledging an event that was given up while in flight; see
// [store.GiveUpInFlight].
var ErrGivenUp = fmt.Errorf("%w: %w", rheo.ErrStaleLease, store.ErrGivenUp)
