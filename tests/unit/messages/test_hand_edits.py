from codeconvoy.workers.coding.wording.hand_edits import edited_by_hand_message


def test_a_draft_that_its_user_has_edited(message):
    message("hand_edits/edited_by_hand", edited_by_hand_message("<the fault, or the user's next message>"))
