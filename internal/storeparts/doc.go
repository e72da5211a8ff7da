// Package storeparts has what several stores of this repository share, and the stores of other people do not need. Each name of package storekit
// is promised forever, so new shared code goes here. For example, the stores on MySQL and MongoDB both compute time marks with a [Measurement].
package storeparts
