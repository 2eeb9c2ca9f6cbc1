"""What an agent gets of an issue."""

import dataclasses

from tests.support.worlds.ticket_world import OUTSIDER, TicketWorld


def test_the_goal_and_the_news_of_a_later_turn(message):
    world = TicketWorld()
    shop = world.shop
    shop.file(f"A refund crashes: [crash.log]({shop.upload(b'KeyError')})")
    shop.change(shop.file("All amounts are in cents.", by=""), title="Payments")
    shop.change(1, parent="#2", sub_issues=2)
    shop.say(1, "It began on Monday.")
    shop.say(1, "Me too", OUTSIDER)
    world.settle()
    shop.change(1, body="A partial refund crashes.")
    shop.comments[1][0] = dataclasses.replace(shop.comments[1][0], body="It began on Sunday.")
    shop.say(1, "On this screen: ![](https://pictures.invalid/cart.png)")
    shop.say(1, "/convoy see above")
    world.settle()
    goal, news = world.jobs.given
    message("issue/goal", goal.text)
    message("issue/news", news.text)
