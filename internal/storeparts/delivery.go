package storeparts

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storehook"
)

// StoreOf is a typed version of [storehook.StoreOf]. It returns the store without its wrappers.
func StoreOf(d *rheo.Delivery) (rheo.Store, error) {
	s, err := storehook.StoreOf(d)
	if err != nil {
		return nil, err
	}
	return s.(rheo.Store), nil
}

// CommitsAfter is a typed version of [storehook.CommitsAfter].
func CommitsAfter(d *rheo.Delivery) int64 { return storehook.CommitsAfter(d) }
