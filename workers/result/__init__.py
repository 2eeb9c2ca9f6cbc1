"""The result of a branch: the work of its jobs that the user has not applied yet.

    the logs ───────────────────┐
                                ├─▶ ledger ─▶ what to carry, what to apply, and every screen
    the user's git ─▶ observing ┘

1. A result belongs to an owner and a branch of a repository: `identity`.
2. A goal has one record, across its retries, follow-ups and updates: `goals`.
3. A change stays applied once the user's branch has received it, even if the user edits it there. `observing`
   notices that, and `ChangesApplied` records it. If only similar content suggests it, the user is shown how
   to apply the goal after all: `edited_copies`.
4. The result is the user's tip plus the net change of each pending goal. `ledger` gives each change its
   state, `lifetime` replaces a workspace that holds anything else, and `carrying` lists what moves.
   A person's resolution of a conflict belongs to the goals that it resolves: `resolutions`.
5. A result is judged by the gate's rules, with the settings that the user's branch has now: `verdict`. The
   check of each directory in which one of its jobs began has to pass: `directories`.
6. Screens and commands read the same ledger, so a command that a screen suggests does make progress.
"""
