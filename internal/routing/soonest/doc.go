// Package soonest chooses the region in which a request will finish soonest. [Choose] compares the home region, whose gateway
// has the request, with each spillover target. It counts the round trip and the upload, the wait, the text to read, the speed
// of the batch and the room in the caches.
//
// A target helps if directors find it sound and not slow, and the home region portable. Only such a target is sent requests for
// faster pods or an emptier cache, or lets them join its queue. A request is portable if its gateway can send it to another
// region cheaply. [Traffic] tells directors whether enough of a model's requests are, and whether they hold conversations.
//
// The package has no clock, lock or I/O. Judge a change with "make drill-regions" and "make bench-regions".
package soonest
