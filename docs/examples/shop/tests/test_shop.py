from unittest import TestCase

from shop.cart import total
from shop.prices import format_price


class ShopTest(TestCase):
    def test_total(self):
        self.assertEqual(total([250, 100]), 350)

    def test_price_has_cents(self):
        self.assertEqual(format_price(199), "$1.99")
