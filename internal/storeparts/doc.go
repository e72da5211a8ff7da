// Package storeparts has what several stores of this repository share, and the stores of other people do not need. Each name of package storekit
// is promised forever, so new shared code goes here. For example, the stores on MySQL and MongoDB both compute time marks with a [Measurement].
//
// A user may have an older store with a newer root module. So a name that a released store calls must stay; "make api" checks that.
//
// The callers are the stores. Some files only pass on a name of another internal package, so that
// the stores need not import that one.
package storeparts
