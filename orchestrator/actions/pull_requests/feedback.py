"""Reads the open comments of a pull request, and words them for agents.

Each reply ends with a hidden marker that names what it answers. So the forge itself records what is done.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from codeconvoy.orchestrator.actions.pull_requests.addressing import (
    is_courtesy,
    mention_name,
    own_words,
    parse_command,
)
from codeconvoy.orchestrator.actions.pull_requests.posts import PostedFiles, with_left_out
from codeconvoy.orchestrator.actions.pull_requests.threads import (
    key_of,
    message_of,
    open_comments,
    replied_to,
    threads_of,
    title_of,
)
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas.parts.attachments import Upload
from codeconvoy.schemas.pull_request.record import PullDialogue
from codeconvoy.schemas.pull_request.talk import PullCommand
from codeconvoy.schemas.text.comment_commands import Verb
from codeconvoy.workers.forge.protocol import CommentKind, Forge, ForgeComment, PullRequest

_NO_DIALOGUE = PullDialogue(old_comments={})


@dataclass(frozen=True, slots=True)
class Feedback:
    """One request for an agent on a pull request: a thread's unanswered comments, or a failed CI check."""

    key: str
    title: str
    """One line that names it."""
    text: str
    """The message to the agent. Its first line is the commit's title, unless the agent writes one."""
    comment: ForgeComment | None = None
    """The last comment that asks for work; None for a CI result."""
    commit: str = ""
    """The commit that a CI result is about."""
    objector: str = ""
    """The author of the comment, if that reviewer has requested changes."""
    files: tuple[Upload, ...] = ()
    """The whole logs of a CI result, or the uploads of comments."""
    missing_log: str = ""
    """The reason why a CI result has no log."""
    requests: tuple[ForgeComment, ...] = ()
    """The trusted comments that ask for the work, and the plain ones that they pass on."""


@dataclass(frozen=True, slots=True)
class OpenFeedback:
    """The comments of a pull request, sorted into unanswered requests for agents, commands, and the rest."""

    items: Sequence[Feedback]
    ignored: Sequence[str]
    """A line for each comment whose author is not trusted."""
    skipped: Sequence[str] = ()
    """A line for each source of comments that could not be read."""
    answered: Sequence[str] = ()
    """The keys of the feedback that has a reply."""
    comments: Sequence[ForgeComment] = ()
    """All comments, also those that ask for nothing."""
    remarks: Sequence[str] = ()
    """The titles of people's comments that are not addressed to an agent."""
    commands: Sequence[PullCommand] = ()
    merges: Sequence[ForgeComment] = ()
    """The comments that ask for the merge, by anybody, and also those that have a reply."""
    unread_authors: Collection[str] = ()
    """The people with a new plain comment in the conversation, which no request passes on."""
    write_access: Mapping[str, bool | None] | None = None
    """What has been read about the authors' rights, for the rest of this look."""


async def read_feedback(
    forge: Forge,
    pull: PullRequest,
    trusted: Sequence[str],
    handled: Sequence[str] = (),
    dialogue: PullDialogue = _NO_DIALOGUE,
) -> OpenFeedback:
    """Read the comments on a pull request. The keys in `handled` count as answered, even without a reply.

    Raises:
        BadInput, Unavailable: as the forge's calls.
    """
    items = list[Feedback]()
    ignored = list[str]()
    skipped = list[str]()
    remarks = list[str]()
    users = await TrustedUsers.of(forge, trusted)
    comments = await forge.comments(pull, skipped)
    answered = set()
    for comment in comments:
        # Anybody could write a marker, to keep a comment from being handled.
        is_own = comment.author == pull.author or (not users.own_login and comment.author.endswith("[bot]"))
        if (keys := replied_to(comment)) and (is_own or not await users.doubt_about(comment.author)):
            answered.update(keys)
    people = {
        comment.author
        for comment in comments
        if comment.body.strip() and not (comment.is_bot or replied_to(comment))
    }
    name = mention_name(users.own_login or pull.author, people)
    thanks = _find_thanks(comments, dialogue)
    verbs = _read_verbs([one for one in comments if one not in thanks], name, dialogue, answered)
    replies = _find_replies(comments, dialogue)
    commands = list[PullCommand]()
    done = {*answered, *handled}
    unread = [comment for comment in _find_plain(comments, verbs, done) if comment not in replies]
    for thread in threads_of(comments):
        unanswered = []
        for comment in open_comments(thread, done):
            verb = verbs.get(comment)
            if verb and (verb is Verb.STOP or not dialogue.is_old(comment.kind, comment.id)):
                doubt = await users.doubt_about(comment.author, is_bot=comment.is_bot)
                commands.append(PullCommand(key_of(comment), verb, doubt, comment.is_bot))
            if verb in (None, Verb.TELL):
                unanswered.append(comment)
        asked = [one for one in unanswered if one in verbs or one in replies or _is_in_review(one)]
        asked = [one for one in asked if one not in thanks]
        if not asked:
            remarks += [title_of(comment) for comment in unanswered if not comment.is_bot]
        doubts = {
            comment: await users.doubt_about(comment.author, is_bot=comment.is_bot) for comment in asked
        }
        requests = [comment for comment, doubt in doubts.items() if not doubt]
        if requests:
            last = requests[-1]
            above = [one for one in unread if last.kind is CommentKind.CONVERSATION and one.id < last.id]
            unread = unread[len(above) :]
            items.append(await _word_requests(forge, users, thread, requests, above))
        unquoted = (comment for comment in doubts if not requests or comment.id > requests[-1].id)
        ignored += [f"{title_of(comment)}: {doubts[comment]}" for comment in unquoted]
    merges = [comment for comment, verb in verbs.items() if verb is Verb.MERGE]
    authors = {comment.author for comment in unread if not dialogue.is_old(comment.kind, comment.id)}
    return OpenFeedback(
        items,
        ignored,
        skipped,
        sorted(answered),
        comments,
        remarks,
        commands,
        merges,
        authors,
        users.write_access,
    )


def _find_plain(
    comments: Sequence[ForgeComment], verbs: Mapping[ForgeComment, Verb], done: Collection[str]
) -> list[ForgeComment]:
    """Return people's plain comments in the conversation since its last answered request, in their order."""
    conversation = (one for one in comments if one.kind is CommentKind.CONVERSATION)
    for_agent = (one for one in conversation if verbs.get(one) is not Verb.MERGE)
    later = open_comments(sorted(for_agent, key=lambda one: one.id), done)
    return [one for one in later if not (one.is_bot or one in verbs)]


async def _word_requests(
    forge: Forge,
    users: TrustedUsers,
    thread: Sequence[ForgeComment],
    requests: Sequence[ForgeComment],
    above: Sequence[ForgeComment],
) -> Feedback:
    """Return a thread's feedback, with the trusted ones of the plain comments `above` it."""
    last = requests[-1]
    doubts = {one: await users.doubt_about(one.author) for one in above}
    trusted = [one for one in above if not doubts[one]]
    missing = (f"the {title_of(one)}: {doubts[one]}" for one in above if doubts[one] and one not in thread)
    text = with_left_out(message_of(thread, requests, await forge.hunk_of(last), trusted), missing)
    return Feedback(key_of(last), title_of(last), text, last, requests=(*requests, *trusted))


def _find_thanks(comments: Sequence[ForgeComment], dialogue: PullDialogue) -> set[ForgeComment]:
    """Return the comments that only thank or praise. Each is judged by the last other one of its thread."""
    thanks = set()
    for thread in threads_of(comments):
        is_offer = thread[0].kind is CommentKind.CONVERSATION  # it may refer to any earlier comment
        for comment in thread:
            if is_courtesy(comment.body, may_agree=is_offer or bool(dialogue.asked_about)):
                thanks.add(comment)
            else:
                is_offer = not replied_to(comment) or "?" in own_words(comment.body)
    return thanks


def _is_in_review(comment: ForgeComment) -> bool:
    return comment.kind is not CommentKind.CONVERSATION and not comment.has_approval


def _read_verbs(
    comments: Sequence[ForgeComment], name: str, dialogue: PullDialogue, answered: Collection[str]
) -> dict[ForgeComment, Verb]:
    """Return the commands. "retry" and "go" are for the agent if it has something to continue."""
    verbs = {}
    for comment in comments:
        command = parse_command(comment, name, is_old=dialogue.is_old(comment.kind, comment.id))
        if command is None or replied_to(comment):
            continue
        verb = command.verb
        if verb is Verb.RETRY and command.text:
            verb = Verb.TELL
        elif verb in (Verb.RETRY, Verb.GO) and (dialogue.has_failed or _is_in_review(comment)):
            # One that was declined must not come to life with a later failure.
            is_declined = PullCommand(key_of(comment), verb).answer_key in answered
            verb = verb if is_declined else Verb.TELL
        verbs[comment] = verb
    return verbs


def _find_replies(comments: Sequence[ForgeComment], dialogue: PullDialogue) -> list[ForgeComment]:
    """Return what people have written in the conversation since the agent's open question."""
    conversation = [comment for comment in comments if comment.kind is CommentKind.CONVERSATION]
    questions = [one.id for one in conversation if dialogue.asked_about.intersection(replied_to(one))]
    later = (one for one in conversation if questions and one.id > min(questions))
    return [one for one in later if not (one.is_bot or dialogue.is_old(one.kind, one.id))]


async def fetch_uploads(forge: Forge, pull: PullRequest, item: Feedback) -> Feedback:
    """Download the files that are uploaded in the comments of `item`, and return `item` with these files.

    Only a fix needs them, so a poll downloads nothing.
    """
    uploads = PostedFiles(forge)
    for request in item.requests:
        await uploads.add(pull, request.body)
    return replace(item, text=with_left_out(item.text, uploads.missing), files=tuple(uploads.files))
