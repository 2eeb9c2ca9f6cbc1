"""The GraphQL query for the reviews of a pull request on GitHub and for its merge queue, and the reply."""

from datetime import datetime

import msgspec

from codeconvoy.schemas.parts.queue_records import ForgeQueue, PullAcceptance
from codeconvoy.workers.forge.github_and_gitea import UserJson

REVIEWS_QUERY = """query($id: ID!) { node(id: $id) { ... on PullRequest {
  reviewDecision
  reviewRequests(first: 1) { totalCount }
  latestOpinionatedReviews(first: 100, writersOnly: true) { nodes { ...opinion } }
  dismissals: timelineItems(last: 100, itemTypes: REVIEW_DISMISSED_EVENT) { nodes {
    ... on ReviewDismissedEvent { previousReviewState pullRequestCommit { id } review { ...opinion } }
  } }
  isMergeQueueEnabled
  isInMergeQueue
  timelineItems(last: 1, itemTypes: REMOVED_FROM_MERGE_QUEUE_EVENT) { nodes {
    ... on RemovedFromMergeQueueEvent { reason }
  } }
} } }
fragment opinion on PullRequestReview {
  id state submittedAt author { login type: __typename } commit { oid committedDate }
}"""


class _Nodes[T](msgspec.Struct):
    nodes: list[T]


class _Count(msgspec.Struct, rename="camel"):
    total_count: int


class _Commit(msgspec.Struct, rename="camel"):
    oid: str
    committed_date: datetime


class _Opinion(msgspec.Struct, rename="camel"):
    id: str
    state: str
    submitted_at: datetime
    author: UserJson | None = None
    commit: _Commit | None = None

    @property
    def person(self) -> str:
        """The author's login; empty for a bot or a deleted user."""
        return self.author.login if self.author and not self.author.is_bot else ""

    def as_acceptance(self) -> PullAcceptance:
        # After a merge of the base or a rebase, GitHub can move a review to the new head.
        head = self.commit.oid if self.commit and self.commit.committed_date <= self.submitted_at else ""
        return PullAcceptance(key=self.id, by=self.person, head=head)


class _Dismissal(msgspec.Struct, rename="camel"):
    previous_review_state: str
    pull_request_commit: dict[str, str] | None = None
    """The commit that has made the review stale; None if a person has dismissed it."""
    review: _Opinion | None = None


class _Removal(msgspec.Struct):
    reason: str | None = None


class ReviewedPull(msgspec.Struct, rename="camel"):
    """GitHub's reply to `REVIEWS_QUERY`: a pull request's reviews, and its state in the merge queue."""

    review_decision: str | None
    review_requests: _Count
    latest_opinionated_reviews: _Nodes[_Opinion]
    dismissals: _Nodes[_Dismissal]
    is_merge_queue_enabled: bool
    is_in_merge_queue: bool
    timeline_items: _Nodes[_Removal]

    @property
    def states(self) -> list[str]:
        return [opinion.state for opinion in self.latest_opinionated_reviews.nodes]

    @property
    def approvals(self) -> tuple[PullAcceptance, ...]:
        approved = (one for one in self.latest_opinionated_reviews.nodes if one.state == "APPROVED")
        # If there is no commit, a forced push has removed what was approved.
        return tuple(one.as_acceptance() for one in approved if one.person and one.commit)

    @property
    def dismissed(self) -> tuple[PullAcceptance, ...]:
        events = self.dismissals.nodes
        by_push = [
            one.review
            for one in events
            if one.pull_request_commit and one.previous_review_state == "APPROVED"
        ]
        opinions = [*(one.review for one in events if one.review), *self.latest_opinionated_reviews.nodes]
        latest = {one.person: one for one in sorted(opinions, key=lambda one: one.submitted_at)}
        return tuple(one.as_acceptance() for one in latest.values() if one.person and one in by_push)

    @property
    def rejecters(self) -> tuple[str, ...]:
        opinions = self.latest_opinionated_reviews.nodes
        return tuple(one.author.login for one in opinions if one.author and one.state == "CHANGES_REQUESTED")

    @property
    def queue(self) -> ForgeQueue | None:
        if not self.is_merge_queue_enabled:
            return None
        if self.is_in_merge_queue:
            return ForgeQueue(has_pull=True)
        return ForgeQueue(removal=next((event.reason or "" for event in self.timeline_items.nodes), ""))
