"""Agents on real checkouts that move, rename and regenerate: from the current files, or from memory."""

from tests.support.agents.careless_agents import Story, writing
from tests.support.agents.refactorings import PROJECT, draw_goals
from tests.support.samples.git_repos import tree_of


class RefactoringStory(Story):
    def __init__(self, root, seed):
        super().__init__(root, seed, 0, {path: text.encode() for path, text in PROJECT.items()})
        names = [agent.name for agent in self.agents]
        self.goals = dict(zip(names, draw_goals(self.random, len(names)), strict=True))
        self.careful = self.random.sample(names, len(names) // 2)

    async def _take_turn(self, agent, run, message, news):
        agent.turns += 1
        if agent.turns == 1:
            await self._let_others_move(agent)
            # As for a resumed conversation, which remembers the older files.
            await run.checkout.move_to(self.log.workspace.changes)
        else:
            self.trace.append(f"{agent.name} is told: {message}")
        files = PROJECT
        if agent.name in self.careful or agent.turns > 1:
            files = {path: run.checkout.content_of(path).decode() for path in run.checkout.tree.files}
        if agent.turns > 1:  # it starts again, and this sandbox lacks the objects for `git reset`
            await self._run(
                agent, run, "; ".join(("rm -rf ./*", *(writing(*file) for file in files.items())))
            )
        for path, text in self.goals[agent.name].apply(files).items():
            await self._run(agent, run, writing(path, text))

    def find_faults(self):
        tree = tree_of(self.repo, self.place.world.publish().branch)
        files = {path: content.decode() for path, (_, content) in tree.items()}
        faults = [f"{goal} is lost" for goal in self.goals.values() if not goal.is_done(files)]
        sent_back = [agent.name for agent in self.agents if agent.turns > 1]
        return faults + [f"{name} was right, and was sent back" for name in sent_back if name in self.careful]
