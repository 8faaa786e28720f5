package main

// bugs are the planted bugs. Each feature has at least two.
var bugs = []bug{}
