// Package stacks holds live checks of how a fleet fits an operator's existing rules and services. Directors, agents and
// rhumb connect are processes on loopback addresses. Run them with make suite NAME=stacks.
package stacks
