package storeparts

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storehook"
)

// StoreOf returns the unwrapped store that a delivery came from, for a handler that needs the store before it begins
// its transaction. It returns [rheo.ErrInvalid] if the delivery did not come from a consumer or receiver.
func StoreOf(d *rheo.Delivery) (rheo.Store, error) {
	s, err := storehook.StoreOf(d)
	if err != nil {
		return nil, err
	}
	return s.(rheo.Store), nil
}

// CommitsAfter returns the Settlement.After that [rheo.AckTx] would use for a delivery. Call it only after [StoreOf]
// has accepted the delivery.
func CommitsAfter(d *rheo.Delivery) int64 { return storehook.CommitsAfter(d) }
