package storeparts

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// StoreOf returns the store that a delivery came from, without its wrappers. It returns rheo.ErrInvalid if the delivery
// did not come from a consumer or receiver.
func StoreOf(d *rheo.Delivery) (rheo.Store, error) { return rheohook.Funcs.StoreOf(d) }

// CommitsAfter returns the Settlement.After that rheo.AckTx would use. Call it only after [StoreOf] has accepted the
// delivery.
func CommitsAfter(d *rheo.Delivery) int64 { return rheohook.Funcs.CommitsAfter(d) }
