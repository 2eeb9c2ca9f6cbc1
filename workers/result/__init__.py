"""The result of a branch: the work of its jobs that the user has not applied yet.

    the logs ───────────────────┐
                                ├─▶ ledger ─▶ what to carry, what to apply, and every screen
    the user's git ─▶ observing ┘

1. A result belongs to an owner and a branch of a repository: `identity`.
2. A goal has one record, across its retries, follow-ups and updates: `goals`.
3. Applied is a fact. `observing` notices it, and `ChangesApplied` records it. The code is then the user's.
   If only similar content shows it, the user is given the way back: `edited_copies`.
4. The result is the user's tip plus the net change of each pending goal. `ledger` gives each change its
   state, `lifetime` replaces a workspace that holds anything else, and `carrying` lists what moves.
   A person's resolution of a conflict belongs to the goals that it resolves: `resolutions`.
5. There is one verdict, the gate's, with the settings that the user's branch has now: `verdict`.
   It covers each directory in which a job began: `directories`.
6. Advice makes progress, since screens and commands read the same ledger.
"""
