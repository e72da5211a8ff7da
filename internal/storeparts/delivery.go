package storeparts

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storehook"
)

// StoreOf returns the store that a delivery has come from, without its wrappers, for a handler that needs it before its transaction begins. If no consumer or
// receiver has got the delivery, the error is [rheo.ErrInvalid].
func StoreOf(d *rheo.Delivery) (rheo.Store, error) {
	s, err := storehook.StoreOf(d)
	if err != nil {
		return nil, err
	}
	return s.(rheo.Store), nil
}

// CommitsAfter returns the field After of the settlement that [rheo.AckTx] would make for a delivery. Call it only if [StoreOf] has
// accepted the delivery.
func CommitsAfter(d *rheo.Delivery) int64 { return storehook.CommitsAfter(d) }
