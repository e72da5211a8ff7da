// Package storeparts contains code that several of this repository's stores share, but that third-party stores do not
// need. For example, the MySQL and MongoDB stores both compute time marks with a [Measurement]. New shared code belongs
// here, because every name in package storekit has to be supported forever.
//
// Users may combine an older store module with a newer root module, so any name that a released store uses must stay.
// "make api" checks this.
//
// Some files merely re-export names from other internal packages, so that the stores need to import only this package.
package storeparts
