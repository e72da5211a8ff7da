// Package storequery plans a query, and collects one page of its results. It answers the query itself for a store that
// can only iterate over a partition.
package storequery
