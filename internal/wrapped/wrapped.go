// Package wrapped looks through stores that wrap other stores.
//
// A struct that embeds a rheo.Store has only the methods of that interface. So it hides the optional abilities of the store inside, such as
// scheduled events. If it has a method Unwrap() rheo.Store, they can be found all the same:
//
//	scheduler, ok := wrapped.As[rheo.Scheduler](s)
//
// Package rheo imports this package, so the type parameter Store stands for rheo.Store.
package wrapped

import "iter"

// Layers yields the store, then the one that it wraps, and so on.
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

// As returns the outermost layer of the store that has the ability. So a wrapper that has the methods itself gets the calls.
func As[Ability, Store any](s Store) (found Ability, ok bool) {
	for layer := range Layers(s) {
		found, ok = any(layer).(Ability)
		if ok {
			break
		}
	}
	return found, ok
}

// Innermost returns the store that wraps no other one.
func Innermost[Store any](s Store) Store {
	innermost := s
	for layer := range Layers(s) {
		innermost = layer
	}
	return innermost
}
