// Package marks tells a search which parts of a log contain the events from a given time.
//
// A log's timestamps mostly increase, but clocks differ and imports add old events. An index on the
// timestamp would slow down every append, so a store instead keeps one mark for each block of 256 events, containing
// the block's earliest and latest timestamp. Sixteen consecutive blocks form a larger block with its own mark, and so
// on:
//
//	   1 ...  4096   Monday 09:00 to Tuesday 11:00
//	4097 ...  8192   Tuesday 10:59 to Wednesday 13:00
//	    4097 ... 4352   Tuesday 10:59 to 12:40
//	    4353 ... 4608   Tuesday 12:40 to 14:10
//	    ...
//	8193 ...  8210   no mark, because the block is not complete
//
// To find the events from Tuesday 13:00, a search reads the large marks, then the sixteen marks within the second
// block, and finally the events from 4353 to 4608 and from 8193 onwards. An event with a wrong timestamp adds only its
// own block to the search.
//
// A mark can be missing but never wrong, because sequence numbers have no gaps and timestamps never change. Any process
// can therefore measure and save a missing mark without coordination, whichever version of Rheo appended the events.
package marks
