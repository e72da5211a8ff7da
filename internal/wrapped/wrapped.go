// Package wrapped looks inside stores that wrap other stores.
//
// A struct that embeds a rheo.Store has only that interface's methods, so it hides the inner store's optional
// interfaces, such as rheo.Scheduler. If the wrapper has an Unwrap() rheo.Store method, this package can still find
// them:
//
//	scheduler, ok := wrapped.As[rheo.Scheduler](s)
//
// The type parameter Store stands for rheo.Store, which this package cannot name because rheo imports it.
package wrapped

import "iter"

// Layers yields s, then the store that s wraps, and so on.
func Layers[Store any](s Store) iter.Seq[Store] {
	return func(yield func(Store) bool) {
		for layer := s; any(layer) != nil && yield(layer); {
			wrapper, ok := any(layer).(interface{ Unwrap() Store })
			if !ok {
				return
			}
			layer = wrapper.Unwrap()
		}
	}
}

// As returns the outermost layer of the store that implements the interface, so that a wrapper that has the methods
// itself is not bypassed.
func As[Interface, Store any](s Store) (found Interface, ok bool) {
	for layer := range Layers(s) {
		found, ok = any(layer).(Interface)
		if ok {
			break
		}
	}
	return found, ok
}

// Innermost returns the store inside all of the wrappers.
func Innermost[Store any](s Store) Store {
	innermost := s
	for layer := range Layers(s) {
		innermost = layer
	}
	return innermost
}
