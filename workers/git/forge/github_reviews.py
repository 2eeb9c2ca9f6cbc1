"""The GraphQL query for the reviews of a pull request on GitHub and for its merge queue, and the reply."""

from datetime import datetime
from typing import Generic, TypeVar

import msgspec

from codeconvoy.schemas.queue_records import ForgeQueue, PullAcceptance
from codeconvoy.workers.git.forge.github_and_gitea import UserJson

T = TypeVar("T")
REVIEWS_QUERY = """query($id: ID!) { node(id: $id) { ... on PullRequest {
  reviewDecision
  reviewRequests(first: 1) { totalCount }
  latestOpinionatedReviews(first: 100, writersOnly: true) { nodes {
    id state submittedAt author { login type: __typename } commit { oid committedDate }
  } }
  isMergeQueueEnabled
  isInMergeQueue
  timelineItems(last: 1, itemTypes: REMOVED_FROM_MERGE_QUEUE_EVENT) { nodes {
    ... on RemovedFromMergeQueueEvent { reason }
  } }
} } }"""


class _Nodes(msgspec.Struct, Generic[T]):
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

    def as_acceptance(self) -> PullAcceptance | None:
        if self.state != "APPROVED" or self.author is None or self.author.is_bot:
            return None
        if self.commit is None:  # a forced push has removed what was approved
            return None
        # After a merge of the base or a rebase, GitHub can move a review to the new head.
        was_moved = self.commit.committed_date > self.submitted_at
        return PullAcceptance(key=self.id, by=self.author.login, head="" if was_moved else self.commit.oid)


class _Removal(msgspec.Struct):
    reason: str | None = None


class ReviewedPull(msgspec.Struct, rename="camel"):
    """The reply to `REVIEWS_QUERY`."""

    review_decision: str | None
    review_requests: _Count
    latest_opinionated_reviews: _Nodes[_Opinion]
    is_merge_queue_enabled: bool
    is_in_merge_queue: bool
    timeline_items: _Nodes[_Removal]

    @property
    def states(self) -> list[str]:
        return [opinion.state for opinion in self.latest_opinionated_reviews.nodes]

    @property
    def approvals(self) -> tuple[PullAcceptance, ...]:
        return tuple(filter(None, map(_Opinion.as_acceptance, self.latest_opinionated_reviews.nodes)))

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
