"""Moves the changes of goals onto a new base, as a rebase does, without calling a model.

`operation` does the merge, and decides what conflicts. Three actions of the user need it:

    action                          new base                goals that move  files are read by
    drop a goal                     the files before it     the later ones   `versions`, from the log
    apply one goal                  the user's tip          that one         `commits`, from the user's clone
    update, also a pull request     the branch's new tip    all pending      `snapshots.update`

`git_worker.moving` has the tasks that land the result, and that hand a conflict to the goal's agent.
"""
