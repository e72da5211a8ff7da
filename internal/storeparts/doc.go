// Package storeparts contains code that this repository's stores share, but that third-party stores do not need. New
// shared code belongs here, because every name in package storekit has to be supported forever. Some files merely
// re-export other internal packages, so that the stores need to import only this one.
package storeparts
