// Package marks tells a search where in a log the events of a time are, so that it need not read the others.
//
// A log is sorted by sequence. Its timestamps rise, but not strictly: clocks differ, and an import brings old events. An index on the time
// would slow down each append. So a store keeps one mark for each block of 256 events, with their earliest and their latest timestamp. Sixteen
// blocks in a row form a larger block with a mark of its own, and so on:
//
//	   1 ...  4096   Monday 09:00 to Tuesday 11:00
//	4097 ...  8192   Tuesday 10:59 to Wednesday 13:00
//	    4097 ... 4352   Tuesday 10:59 to 12:40
//	    4353 ... 4608   Tuesday 12:40 to 14:10
//	    ...
//	8193 ...  8210   no mark, because the block is not complete
//
// To find the events of Tuesday 13:00, a search reads the large marks, then the sixteen within the second one, and then the events from 4353 to
// 4608 and from 8193 on. One event with a wrong time adds only its own block to that.
//
// A mark may be missing, but it is never wrong: sequences have no gaps, and timestamps never change. Whoever needs a missing mark measures the
// block and saves the result. So it does not matter which version of Rheo has appended the events, and processes need no agreement.
package marks
