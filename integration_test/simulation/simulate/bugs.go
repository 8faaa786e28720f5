package main

import "slices"

// bugs are the planted bugs. Each feature has at least two. Prefer a change at the start of a function, which needs
// nothing but its signature to stay the same.
var bugs = slices.Concat(
	answerBugs,
	backlogBugs,
	churnBugs,
	coreBugs,
	deliveryBugs,
	endingBugs,
	fallingDueBugs,
	keepingBugs,
	rerunBugs,
	limitBugs,
	shareBugs,
	operatorBugs,
	outboxBugs,
	ownerBugs,
	testKitBugs,
	jobBugs,
	interruptionBugs,
	flowBugs,
	monitoringBugs,
	storageBugs,
	timeBugs,
	transactionBugs,
)
