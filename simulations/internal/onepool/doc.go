// Package onepool compares a fleet with one pool of all its pods in virtual time, for make drill-regions.
package onepool
