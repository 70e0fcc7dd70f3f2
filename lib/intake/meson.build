sources += files('copies.c', 'intake.c')
