// Package balancers holds a live drill in which a region's load balancers move and fail under load. Every director,
// agent, pod and load balancer is a process on a loopback address. Run it with make suite NAME=drill-addresses.
package balancers
