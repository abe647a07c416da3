// Package kube tests the documented Kubernetes deployment on three real control planes, one for each region. It needs
// root but no container runtime, because the test itself stands in for the kubelets. Run it with make suite NAME=kube;
// README.md says what is checked and which parts are stand-ins.
//
// Read kube_test.go first. It holds the scenario, and the other files hold the environment in which it runs.
package kube
