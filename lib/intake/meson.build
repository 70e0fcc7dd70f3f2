sources += files('copies.c', 'decode.c', 'intake.c')
